#include "storage/embedded/embedded_record.h"

#include <fmt/format.h>

#include "common/base/bytes.h"

namespace segue::storage {

namespace {

// Binary layouts of the embedded queue's records. The first byte is the type. Numbers are
// little-endian, and `(...)*` repeats.
//
// Offer, the WAL record for enqueued messages:
//   u8 1, u32 block_count, u64 first_sequence_number, (u32 message_count, u32 bytes)*
// Settle, the WAL record for removed messages:
//   u8 2, u32 message_range_count, u32 block_range_count, (u64 first, u64 last)*
// State, stored in a checkpoint:
//   u8 3, u32 settled_range_count, u64 head, u64 next, (u64 first, u64 last)*
constexpr char kOffer = 1;
constexpr char kSettle = 2;
constexpr char kState = 3;
constexpr std::size_t kFrameBytes = 4;

Status damaged(const char* what) {
  return Status(Code::kCorruption, fmt::format("invalid embedded queue record: {}", what));
}

void append_ranges(std::string& to, const std::vector<NumberRange>& ranges) {
  for (const NumberRange& range : ranges) {
    append_le(to, range.first);
    append_le(to, range.last);
  }
}

/// Reads little-endian numbers. Reading past the end returns 0 and makes is_complete() false.
class Reader {
 public:
  explicit Reader(std::string_view bytes) : bytes_(bytes) {}

  template <typename Number>
  Number take() {
    if (bytes_.size() < sizeof(Number)) {
      failed_ = true;
      return 0;
    }
    const auto number = load_le<Number>(bytes_.data());
    bytes_.remove_prefix(sizeof(Number));
    return number;
  }
  std::vector<NumberRange> ranges(std::uint32_t count) {
    std::vector<NumberRange> ranges;
    if (bytes_.size() / (2 * sizeof(std::uint64_t)) < count) failed_ = true;
    for (std::uint32_t i = 0; i < count && !failed_; ++i) {
      NumberRange range;
      range.first = take<std::uint64_t>();
      range.last = take<std::uint64_t>();
      if (range.last < range.first || range.last == ~0ull) failed_ = true;
      ranges.push_back(range);
    }
    return ranges;
  }
  std::size_t left() const { return bytes_.size(); }
  bool is_complete() const { return !failed_ && bytes_.empty(); }

 private:
  std::string_view bytes_;
  bool failed_ = false;
};

Result<EmbeddedRecord> decode_offer(Reader reader, std::uint64_t body_bytes) {
  EmbeddedRecord record;
  record.kind = EmbeddedRecord::Kind::kOffer;
  const auto count = reader.take<std::uint32_t>();
  auto number = reader.take<std::uint64_t>();
  if (count == 0 || reader.left() != std::uint64_t{count} * 2 * sizeof(std::uint32_t)) {
    return damaged("invalid block count");
  }
  std::uint64_t bytes = 0;
  for (std::uint32_t i = 0; i < count; ++i) {
    EmbeddedBlock block{number, reader.take<std::uint32_t>(), reader.take<std::uint32_t>()};
    if (block.count == 0 || block.end() <= number || block.bytes < kFrameBytes * block.count) {
      return damaged("a block is empty");
    }
    number = block.end();
    bytes += block.bytes;
    record.offer.blocks.push_back(block);
  }
  if (bytes != body_bytes) return damaged("the block sizes do not match the body size");
  return record;
}

}  // namespace

std::string encode(const OfferRecord& record) {
  std::string to(1, kOffer);
  to.reserve(13 + 8 * record.blocks.size());
  append_le(to, static_cast<std::uint32_t>(record.blocks.size()));
  append_le(to, record.blocks.front().first);
  for (const EmbeddedBlock& block : record.blocks) {
    append_le(to, block.count);
    append_le(to, block.bytes);
  }
  return to;
}

std::string encode(const SettleRecord& record) {
  std::string to(1, kSettle);
  append_le(to, static_cast<std::uint32_t>(record.messages.size()));
  append_le(to, static_cast<std::uint32_t>(record.blocks.size()));
  append_ranges(to, record.messages);
  append_ranges(to, record.blocks);
  return to;
}

std::string encode(const EmbeddedState& state) {
  std::string to(1, kState);
  append_le(to, static_cast<std::uint32_t>(state.settled.size()));
  append_le(to, state.head);
  append_le(to, state.next);
  append_ranges(to, state.settled);
  return to;
}

Result<EmbeddedRecord> decode_record(std::string_view bytes, std::uint64_t body_bytes) {
  if (bytes.empty()) return damaged("the record is empty");
  Reader reader(bytes.substr(1));
  if (bytes[0] == kOffer) return decode_offer(reader, body_bytes);
  if (bytes[0] != kSettle) return damaged("unknown record type, possibly from a newer version");
  EmbeddedRecord record;
  record.kind = EmbeddedRecord::Kind::kSettle;
  const auto messages = reader.take<std::uint32_t>();
  const auto blocks = reader.take<std::uint32_t>();
  record.settle.messages = reader.ranges(messages);
  record.settle.blocks = reader.ranges(blocks);
  if (!reader.is_complete()) return damaged("malformed range list");
  return record;
}

Result<EmbeddedState> decode_state(std::string_view bytes) {
  if (bytes.empty() || bytes[0] != kState) return damaged("unknown checkpoint state type");
  Reader reader(bytes.substr(1));
  EmbeddedState state;
  const auto ranges = reader.take<std::uint32_t>();
  state.head = reader.take<std::uint64_t>();
  state.next = reader.take<std::uint64_t>();
  state.settled = reader.ranges(ranges);
  if (!reader.is_complete() || state.head == 0 || state.next < state.head) {
    return damaged("the checkpoint's state is damaged");
  }
  return state;
}

std::string encode_count(std::uint32_t count) {
  std::string header;
  append_le(header, count);
  return header;
}

bool decode_block(std::uint64_t first, std::string_view header, std::string_view body,
                  EmbeddedBlock& block) {
  if (header.size() != sizeof(std::uint32_t)) return false;
  block = {first, load_le<std::uint32_t>(header.data()), static_cast<std::uint32_t>(body.size())};
  std::uint32_t left = block.count;
  while (body.size() >= kFrameBytes && left > 0) {
    const std::uint64_t frame = kFrameBytes + std::uint64_t{load_le<std::uint32_t>(body.data())};
    if (frame > body.size()) return false;
    body.remove_prefix(frame);
    --left;
  }
  return left == 0 && body.empty() && block.count > 0;
}

}  // namespace segue::storage
