#include "common/base/checksum_avx2.h"

// This file is compiled with -mavx2 on x86-64. It must not use shared inline functions: the linker
// could pick the AVX2 copy for code that has to run on any CPU.
#if defined(__AVX2__)
#define XXH_INLINE_ALL
#include <xxhash.h>

namespace segue {

namespace {

std::uint64_t hash(const void* bytes, std::size_t size, std::uint64_t seed) {
  return XXH3_64bits_withSeed(bytes, size, seed);
}

}  // namespace

SeededHash xxh3_64_avx2() {
  return &hash;
}

}  // namespace segue
#else
segue::SeededHash segue::xxh3_64_avx2() {
  return nullptr;
}
#endif
