#pragma once

#include "common/service/busy_polling.h"

/// Replaces the C library's epoll_wait(), so that ZeroMQ's I/O threads poll too. Include this file
/// once in a server program, and never in a library.
// NOLINTNEXTLINE(misc-definitions-in-headers,readability-inconsistent-declaration-parameter-name)
extern "C" int epoll_wait(int epoll, epoll_event* events, int capacity, int timeout_ms) {
  return segue::epoll_wait_with_polling(epoll, events, capacity, timeout_ms);
}
