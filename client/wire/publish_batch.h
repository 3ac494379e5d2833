#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "client/wire/buffer_pool.h"
#include "common/base/bytes.h"
#include "segue/publisher.h"

namespace segue::client {

/// Messages with consecutive sequence numbers, whose bodies share one contiguous buffer.
///
/// Until seal(), the batch is open and publishers append to it under PublishWindow's lock. It then
/// belongs to the I/O thread, which resends it after each reconnect until every message is settled
/// (confirmed or rejected).
class PublishBatch {
 public:
  /// The messages [begin, begin + count) of the batch, sent as one Publish frame.
  struct Run {
    std::uint32_t begin = 0;
    std::uint32_t count = 0;
  };

  PublishBatch(std::uint64_t first_seq, std::size_t buffer_bytes,
               std::shared_ptr<BufferPool> buffers);

  // ---- before seal()

  /// Copies a message. `header` is a serialized MessageHeader, and is stored once if it repeats.
  void append(std::string_view header, std::string_view body);
  /// Makes `body` the batch's only message, without copying it. Requires an empty batch.
  void set_single(std::string_view header, SharedBytes body);
  std::size_t header_bytes() const { return headers_.size(); }
  /// Closes the batch to further appends.
  void seal();

  // ---- before or after seal()

  std::uint64_t first_seq() const { return first_seq_; }
  std::uint64_t last_seq() const { return first_seq_ + count() - 1; }
  std::uint32_t count() const { return static_cast<std::uint32_t>(ends_.size()); }
  std::uint64_t body_bytes() const { return ends_.empty() ? 0 : ends_.back(); }
  std::uint64_t body_bytes(Run run) const;
  std::uint32_t body_size(std::uint32_t message) const {
    return static_cast<std::uint32_t>(ends_[message] - start_of(message));
  }
  /// Returns the distinct headers, serialized as the `headers` field of a MessageBatch.
  const std::string& headers() const { return headers_; }
  /// Returns the serialized header of one message.
  std::string_view header(std::uint32_t message) const {
    const Span span = header_spans_[header_index_.empty() ? 0 : header_index_[message]];
    return std::string_view(headers_).substr(span.offset, span.size);
  }
  std::size_t header_count() const { return header_spans_.size(); }
  /// Returns the number of each message's header. Empty if all messages share one header.
  const std::vector<std::uint32_t>& header_index() const { return header_index_; }

  // ---- after seal()

  /// Returns the bodies of the message range `run` without copying them.
  SharedBytes bodies(Run run) const;
  /// Returns the next range of unconfirmed messages not yet sent in this session. Its count is 0 if
  /// there is none.
  Run next_unsent();
  /// Records that all unconfirmed messages before index `end` were sent in this session.
  void mark_sent(std::uint32_t end) { sent_ = end; }
  std::uint32_t sent() const { return sent_; }
  /// Schedules all unconfirmed messages for resending in a new session.
  void mark_unsent() { sent_ = 0; }

  /// Marks the sequence numbers [first, last] as confirmed or rejected. Appends the ranges that
  /// were not already marked to `newly`.
  void settle(std::uint64_t first, std::uint64_t last, std::vector<SeqRange>& newly);
  std::uint32_t unsettled() const { return count() - settled_count_; }
  /// Returns the lowest sequence number that is neither confirmed nor rejected, or last_seq() + 1
  /// if there is none.
  std::uint64_t first_unsettled() const;

 private:
  std::uint64_t start_of(std::uint32_t message) const {
    return message == 0 ? 0 : ends_[message - 1];
  }
  std::uint32_t number_of(std::string_view header);
  void add(std::string_view header, std::uint64_t body_size);

  std::shared_ptr<BufferPool> buffers_;
  std::uint64_t first_seq_;
  std::string headers_;
  struct Span {
    std::uint32_t offset;
    std::uint32_t size;
  };
  std::vector<Span> header_spans_;  // where each header is in headers_
  // A hash table of the latest headers, with linear probing. Holds header numbers plus 1.
  std::array<std::uint32_t, 256> recent_headers_{};
  std::vector<std::uint32_t> header_index_;
  std::vector<std::uint64_t> ends_;  // the end offset of each message's body in the buffer
  std::string open_;                 // the concatenated bodies while messages are being appended
  SharedBytes bodies_;               // the concatenated bodies after seal()
  std::uint32_t sent_ = 0;
  std::uint32_t settled_count_ = 0;
  // The confirmed or rejected messages, as sorted, disjoint index ranges [begin, end). There is
  // usually just one range.
  struct Settled {
    std::uint32_t begin;
    std::uint32_t end;
  };
  std::vector<Settled> settled_;
};

}  // namespace segue::client
