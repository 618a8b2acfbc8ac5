// SPDX-License-Identifier: MIT
#include "simulation/planted.hpp"
#include "simulation/redis/database.hpp"

#include <cstddef>
#include <memory>
#include <stdexcept>
#include <utility>
#include <vector>

#include <lua.hpp>

namespace distlock::simulation {
namespace {

database* scripted = nullptr; // by the script that is running

std::string_view text_at(lua_State* lua, int index) {
    std::size_t size = 0;
    const char* const text = lua_tolstring(lua, index, &size);
    return {text, size};
}

void push(lua_State* lua, std::string_view text) { lua_pushlstring(lua, text.data(), text.size()); }

void push_reply(lua_State* lua, const reply& from) {
    switch (from.type()) {
    case reply::kind::nil:
        return lua_pushboolean(lua, 0);
    case reply::kind::integer:
        return lua_pushnumber(lua, static_cast<lua_Number>(from.as_integer()));
    case reply::kind::string:
        return push(lua, from.text());
    case reply::kind::status:
    case reply::kind::error:
        lua_createtable(lua, 0, 1);
        push(lua, from.text());
        return lua_setfield(lua, -2, from.is_error() ? "err" : "ok");
    case reply::kind::array:
        lua_newtable(lua);
        for (int index = 0; const reply& each : from.elements()) {
            push_reply(lua, each);
            lua_rawseti(lua, -2, ++index);
        }
    }
}

reply pop_reply(lua_State* lua);

reply read_table(lua_State* lua) {
    lua_getfield(lua, -1, "err");
    if (const reply text = pop_reply(lua); text.is_string()) {
        return reply::error(text.text());
    }
    lua_getfield(lua, -1, "ok");
    if (const reply text = pop_reply(lua); text.is_string()) {
        return reply::status(text.text());
    }
    std::vector<reply> elements;
    for (int index = 1; lua_rawgeti(lua, -1, index), !lua_isnil(lua, -1); ++index) {
        elements.push_back(pop_reply(lua));
    }
    lua_pop(lua, 1);
    return reply::array(std::move(elements));
}

reply pop_reply(lua_State* lua) {
    const int type = lua_type(lua, -1);
    reply made = type == LUA_TSTRING           ? reply::string(std::string{text_at(lua, -1)})
                 : type == LUA_TNUMBER         ? reply::integer(static_cast<std::int64_t>(lua_tonumber(lua, -1)))
                 : type == LUA_TTABLE          ? read_table(lua)
                 : lua_toboolean(lua, -1) != 0 ? reply::integer(1)
                                               : reply::nil();
    lua_pop(lua, 1);
    return made;
}

/// Pushes the reply, and returns false if it is an error. lua_error() would jump over this frame's destructors.
bool run_command(lua_State* lua) {
    std::vector<std::string_view> argv;
    argv.reserve(8);
    for (int i = 1; i <= lua_gettop(lua); ++i) {
        if (lua_type(lua, i) == LUA_TNUMBER) {
            push(lua, number_text(lua_tonumber(lua, i)));
            lua_replace(lua, i);
        } else if (lua_type(lua, i) != LUA_TSTRING) {
            push_reply(lua, reply::error("ERR Lua redis lib command arguments must be strings or integers"));
            return false;
        }
        argv.push_back(text_at(lua, i));
    }
    const reply answer = scripted->execute(argv);
    push_reply(lua, answer);
    return !answer.is_error();
}

int call(lua_State* lua) { return run_command(lua) ? 1 : lua_error(lua); }

int protected_call(lua_State* lua) {
    run_command(lua);
    return 1;
}

int is_planted(lua_State* lua) {
    lua_pushboolean(lua, planted(text_at(lua, 1)) ? 1 : 0);
    return 1;
}

class interpreter {
public:
    interpreter() {
        lua_State* const lua = state_.get();
        luaL_openlibs(lua);
        lua_register(lua, "call_", call);
        lua_register(lua, "pcall_", protected_call);
        lua_register(lua, "planted", is_planted);
        load(R"(
            redis = {call = call_, pcall = pcall_, error_reply = function(text) return {err = text} end}
            local function refuse(_, name) error('scripts have no global variable ' .. name) end
            setmetatable(_G, {__index = refuse, __newindex = refuse}))");
        lua_call(lua, 0, 0);
    }

    reply run(std::string_view script, arguments keys, arguments rest) {
        lua_State* const lua = state_.get();
        auto known = compiled_.find(script);
        if (known == compiled_.end()) {
            load("local KEYS, ARGV = ... " + std::string{script});
            known = compiled_.emplace(script, luaL_ref(lua, LUA_REGISTRYINDEX)).first;
        }
        lua_rawgeti(lua, LUA_REGISTRYINDEX, known->second);
        for (const arguments words : {keys, rest}) {
            lua_createtable(lua, static_cast<int>(words.size()), 0);
            for (int index = 0; const auto each : words) {
                push(lua, each);
                lua_rawseti(lua, -2, ++index);
            }
        }
        const bool has_failed = lua_pcall(lua, 2, 1, 0) != 0;
        reply result = pop_reply(lua);
        return has_failed && !result.is_error() ? reply::error("ERR " + result.text()) : std::move(result);
    }

private:
    void load(std::string_view text) {
        if (luaL_loadbuffer(state_.get(), text.data(), text.size(), "@user_script") != 0) {
            throw std::runtime_error{std::string{text_at(state_.get(), -1)}};
        }
    }

    std::unique_ptr<lua_State, void (*)(lua_State*)> state_{luaL_newstate(), lua_close};
    std::map<std::string, int, std::less<>> compiled_; // references into Lua's registry
};

} // namespace

reply evaluate(database& data, std::string_view script, arguments keys, arguments rest) {
    static interpreter lua; // scripts cannot leave anything behind in it
    scripted = &data;
    return lua.run(script, keys, rest);
}

} // namespace distlock::simulation
