#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace segue {

/// Returns the XXH3-64 hash of `bytes` (xxHash 0.8). Checksums and the mapping of queues to shards
/// use this hash, so changing it would make existing data unusable.
std::uint64_t xxh3_64(std::string_view bytes, std::uint64_t seed = 0);

/// Computes xxh3_64() incrementally.
class StreamingChecksum {
 public:
  StreamingChecksum();
  ~StreamingChecksum();
  StreamingChecksum(const StreamingChecksum&) = delete;
  StreamingChecksum& operator=(const StreamingChecksum&) = delete;

  /// Discards all input so far.
  void reset();
  void update(std::string_view bytes);
  /// Returns the hash of all bytes since the last reset().
  std::uint64_t digest() const;

 private:
  void* state_;
};

}  // namespace segue
