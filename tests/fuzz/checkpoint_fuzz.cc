// Fuzzes the checkpoint decoder. Any accepted checkpoint must survive an encode/decode round trip.
// If the first input byte is odd, the checksums are fixed up so that the fuzzer gets past the
// header.
#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/checksum.h"
#include "storage/checkpoint/checkpoint_file.h"

namespace {

constexpr std::size_t kHeaderBytes = 64;

// Writes a valid header (docs/reference/storage-format.md) that declares an empty state section.
std::string with_right_checksums(std::string file) {
  if (file.size() < kHeaderBytes) file.resize(kHeaderBytes);
  const segue::storage::Checkpoint empty;
  const std::string model = empty.encode_head();
  std::memcpy(file.data(), model.data(), 16);  // copy a valid magic number, version and shard id
  const std::string_view list = std::string_view(file).substr(kHeaderBytes);
  segue::store_le(file.data() + 24, std::uint64_t{list.size()});
  segue::store_le(file.data() + 32, std::uint64_t{0});
  segue::store_le(file.data() + 40, segue::xxh3_64(list));
  segue::store_le(file.data() + 48, segue::xxh3_64(""));
  segue::store_le(file.data() + 56, segue::xxh3_64({file.data(), 56}));
  return file;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  if (size == 0) return 0;
  std::string file(reinterpret_cast<const char*>(bytes) + 1, size - 1);
  if (bytes[0] % 2 == 1) file = with_right_checksums(std::move(file));
  const auto checkpoint = segue::storage::Checkpoint::decode(file);
  if (!checkpoint.is_ok()) {
    SEGUE_CHECK(!checkpoint.status().message().empty());
    return 0;
  }
  const auto again = segue::storage::Checkpoint::decode(checkpoint.value().encode_head() +
                                                        checkpoint.value().state);
  SEGUE_CHECK(again.is_ok());
  SEGUE_CHECK(again.value() == checkpoint.value());
  return 0;
}
