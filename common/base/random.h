#pragma once

#include <unistd.h>

#include <cstdint>
#include <random>

#include "common/base/check.h"

namespace segue {

/// A source of random numbers, used for ids and for backoff jitter.
class Random {
 public:
  virtual ~Random() = default;
  /// Returns a uniformly distributed 64-bit value.
  virtual std::uint64_t next_u64() = 0;
  /// Returns a value in [0, bound). Requires bound > 0.
  std::uint64_t below(std::uint64_t bound) { return next_u64() % bound; }
};

/// Reads each number from the operating system. Generated queue names are secrets, so a client that
/// has seen many of them must not be able to predict another.
class SystemRandom final : public Random {
 public:
  std::uint64_t next_u64() override {
    std::uint64_t value = 0;
    const int result = ::getentropy(&value, sizeof(value));
    SEGUE_CHECK(result == 0);
    return value;
  }
};

/// A deterministic generator. Not thread-safe.
class SeededRandom final : public Random {
 public:
  explicit SeededRandom(std::uint64_t seed) : engine_(seed) {}
  std::uint64_t next_u64() override { return engine_(); }

 private:
  std::mt19937_64 engine_;
};

}  // namespace segue
