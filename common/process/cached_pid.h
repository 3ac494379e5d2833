#pragma once

#include <sys/syscall.h>
#include <unistd.h>

/// Replaces the C library's getpid(), which makes a system call every time. ZeroMQ calls it about
/// 20 times per message to detect a fork. Include this file once, in a program that never forks.
// NOLINTNEXTLINE(misc-definitions-in-headers)
extern "C" pid_t getpid() noexcept {
  static const auto pid = static_cast<pid_t>(syscall(SYS_getpid));
  return pid;
}
