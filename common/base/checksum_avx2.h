#pragma once

#include <cstddef>
#include <cstdint>

namespace segue {

/// xxh3_64_avx2() returns an AVX2 build of XXH3_64bits_withSeed(), or null on other architectures.
using SeededHash = std::uint64_t (*)(const void* bytes, std::size_t size, std::uint64_t seed);
SeededHash xxh3_64_avx2();

}  // namespace segue
