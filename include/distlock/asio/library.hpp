// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/needs_cxx23.hpp"

/// Selects the standalone Asio, or Boost's if DISTLOCK_BOOST_ASIO is defined.

#ifdef DISTLOCK_BOOST_ASIO
#include <boost/asio.hpp>
#include <boost/asio/experimental/parallel_group.hpp>

namespace distlock::inline v0_2::detail {
namespace net = boost::asio;
using net_error = boost::system::error_code;
using net_exception = boost::system::system_error;
} // namespace distlock::inline v0_2::detail
#else
#include <asio.hpp>
#include <asio/experimental/parallel_group.hpp>

#include <system_error>

namespace distlock::inline v0_2::detail {
namespace net = ::asio;
using net_error = std::error_code;
using net_exception = std::system_error;
} // namespace distlock::inline v0_2::detail
#endif

#if !defined(ASIO_HAS_CO_AWAIT) && !defined(BOOST_ASIO_HAS_CO_AWAIT)
#error "this Asio does not recognise the compiler's coroutines: define ASIO_HAS_CO_AWAIT and ASIO_HAS_STD_COROUTINE"
#endif
