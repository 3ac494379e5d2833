#pragma once

#include <cstdint>
#include <random>

namespace segue {

/// A source of non-cryptographic random numbers, used for ids and for backoff jitter.
class Random {
 public:
  virtual ~Random() = default;
  /// Returns a uniformly distributed 64-bit value.
  virtual std::uint64_t next_u64() = 0;
  /// Returns a value in [0, bound). Requires bound > 0.
  std::uint64_t below(std::uint64_t bound) { return next_u64() % bound; }
};

/// A generator seeded by the operating system. Not thread-safe.
class SystemRandom final : public Random {
 public:
  SystemRandom() {
    std::random_device device;
    std::seed_seq seed{device(), device(), device(), device()};
    engine_.seed(seed);
  }
  std::uint64_t next_u64() override { return engine_(); }

 private:
  std::mt19937_64 engine_;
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
