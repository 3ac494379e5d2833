#pragma once

#include <gtest/gtest.h>

#include <cinttypes>
#include <cstdint>
#include <cstdio>
#include <set>

#include "tests/fakes/sanitized.h"

namespace segue::storage {

/// Measures the coverage of a crash test. A crash site is a point in a workload at which the power
/// fails. One site can leave several disk images, depending on which unsynced writes survive, and
/// several sites can leave the same image.
class CrashCounter {
 public:
  void add_site() { ++sites_; }
  /// Counts a tested disk image. `fingerprint` comes from FaultyFileSystem::fingerprint().
  void add_image(std::uint64_t fingerprint) { images_.insert(fingerprint); }

  /// Prints the totals, which the test script parses. Fails the test if it covered fewer than
  /// `min_sites` crash sites. Sanitizer builds test fewer sites and skip that check.
  void report(std::uint64_t min_sites) const {
    std::printf("crash sites: %" PRIu64 ", distinct disk images: %zu\n", sites_, images_.size());
    EXPECT_TRUE(kSanitized || sites_ >= min_sites) << "expected at least " << min_sites << " sites";
  }

 private:
  std::uint64_t sites_ = 0;
  std::set<std::uint64_t> images_;
};

}  // namespace segue::storage
