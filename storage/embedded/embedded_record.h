#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/range_set.h"
#include "common/base/status.h"

namespace segue::storage {

/// A block of consecutive messages, which the storage engine stores as a single message with
/// sequence `first`. Its header holds `count`. Its body holds the messages, each prefixed with a
/// u32 length.
struct EmbeddedBlock {
  std::uint64_t first = 0;
  std::uint32_t count = 0;
  std::uint32_t bytes = 0;

  std::uint64_t end() const { return first + count; }
};

/// A WAL record of newly enqueued messages. The record's body holds the bytes of `blocks`, in
/// order.
struct OfferRecord {
  std::vector<EmbeddedBlock> blocks;
};

/// A WAL record of settled messages. It also lists the blocks (see EmbeddedBlock) that are now
/// fully settled, because the storage engine deletes only whole blocks. `blocks` identifies each
/// block by the sequence number of its first message.
struct SettleRecord {
  std::vector<NumberRange> messages;
  std::vector<NumberRange> blocks;
};

/// The queue state stored in a checkpoint. The messages themselves are in segments.
struct EmbeddedState {
  std::uint64_t head = 1;            // all messages below this sequence number are settled
  std::uint64_t next = 1;            // sequence number for the next enqueued message
  std::vector<NumberRange> settled;  // sequence numbers above `head` that are already settled
};

std::string encode(const OfferRecord& record);
std::string encode(const SettleRecord& record);
std::string encode(const EmbeddedState& state);

/// A decoded WAL record. `kind` selects the valid member.
struct EmbeddedRecord {
  enum class Kind { kOffer, kSettle };
  Kind kind = Kind::kOffer;
  OfferRecord offer;
  SettleRecord settle;
};
/// Decodes a WAL record whose body has `body_bytes` bytes. Returns CORRUPTION if it is malformed.
Result<EmbeddedRecord> decode_record(std::string_view bytes, std::uint64_t body_bytes);
Result<EmbeddedState> decode_state(std::string_view bytes);

/// Encodes the header that is stored with a block of messages, which is just the message count.
std::string encode_count(std::uint32_t count);
/// Decodes a stored block. Returns false if the count in `header` does not match `body`.
bool decode_block(std::uint64_t first, std::string_view header, std::string_view body,
                  EmbeddedBlock& block);

}  // namespace segue::storage
