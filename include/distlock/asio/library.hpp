// SPDX-License-Identifier: MIT
#pragma once

/// Selects the standalone Asio, or Boost's if DISTLOCK_BOOST_ASIO is defined. Both have what is needed here since version 1.22.

#ifdef DISTLOCK_BOOST_ASIO
#include <boost/asio/version.hpp>
#define DISTLOCK_ASIO_VERSION BOOST_ASIO_VERSION
#else
#include <asio/version.hpp>
#define DISTLOCK_ASIO_VERSION ASIO_VERSION
#endif

#if DISTLOCK_ASIO_VERSION < 102200
#error "distlock/asio.hpp needs Asio 1.22 or later. Debian 12 has it in libasio-dev, and for Boost in libboost1.81-dev."
#endif

#ifdef DISTLOCK_BOOST_ASIO
#include <boost/asio.hpp>
namespace distlock::detail {
namespace net = boost::asio;
using net_error = boost::system::error_code;
using net_exception = boost::system::system_error;
} // namespace distlock::detail
#else
#include <asio.hpp>

#include <system_error>
namespace distlock::detail {
namespace net = ::asio;
using net_error = std::error_code;
using net_exception = std::system_error;
} // namespace distlock::detail
#endif

// Whether we can recognise an io_context's executor, and change its count of outstanding work.
#if defined(ASIO_NO_TYPEID) || defined(BOOST_ASIO_NO_TYPEID) || defined(ASIO_NO_TS_EXECUTORS) ||                       \
    defined(BOOST_ASIO_NO_TS_EXECUTORS)
#define DISTLOCK_ASIO_COUNTS_WORK 0
#else
#define DISTLOCK_ASIO_COUNTS_WORK 1
#endif
