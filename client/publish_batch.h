#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "client/buffer_pool.h"
#include "common/base/bytes.h"
#include "segue/publisher.h"

namespace segue::client {

/// A serialized MessageHeader, shared by all messages that have it.
using HeaderPtr = std::shared_ptr<const std::string>;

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

  // ---- while open

  void append(const HeaderPtr& header, std::string_view body);
  /// Makes `body` the batch's only message, without copying it. Requires an empty batch.
  void set_single(const HeaderPtr& header, SharedBytes body);
  std::size_t header_bytes() const { return header_bytes_; }
  /// Closes the batch to further appends.
  void seal();

  // ---- in either state

  std::uint64_t first_seq() const { return first_seq_; }
  std::uint64_t last_seq() const { return first_seq_ + count() - 1; }
  std::uint32_t count() const { return static_cast<std::uint32_t>(ends_.size()); }
  std::uint64_t body_bytes() const { return ends_.empty() ? 0 : ends_.back(); }
  std::uint64_t body_bytes(Run run) const;
  std::uint32_t body_size(std::uint32_t message) const {
    return static_cast<std::uint32_t>(ends_[message] - start_of(message));
  }
  const std::vector<HeaderPtr>& headers() const { return headers_; }
  /// Returns each message's index into headers(). Empty if all messages share one header.
  const std::vector<std::uint32_t>& header_index() const { return header_index_; }

  // ---- once sealed

  /// Returns the bodies of `run` without copying them.
  SharedBytes bodies(Run run) const;
  /// Returns the next range of unsettled messages not yet sent in this session. Its count is 0 if
  /// there is none.
  Run next_unsent();
  /// Records that all unsettled messages before index `end` were sent in this session.
  void mark_sent(std::uint32_t end) { sent_ = end; }
  std::uint32_t sent() const { return sent_; }
  /// Schedules all unsettled messages for resending in a new session.
  void mark_unsent() { sent_ = 0; }

  /// Marks the sequence numbers [first, last] as confirmed or rejected. Appends the ranges that
  /// were not already marked to `newly`.
  void settle(std::uint64_t first, std::uint64_t last, std::vector<SeqRange>& newly);
  std::uint32_t unsettled() const { return count() - settled_count_; }
  /// Returns the lowest unsettled sequence number, or last_seq() + 1 if all are settled.
  std::uint64_t first_unsettled() const;

 private:
  std::uint64_t start_of(std::uint32_t message) const {
    return message == 0 ? 0 : ends_[message - 1];
  }
  std::uint32_t number_of(const HeaderPtr& header);
  void add(const HeaderPtr& header, std::uint64_t body_size);

  std::shared_ptr<BufferPool> buffers_;
  std::uint64_t first_seq_;
  std::vector<HeaderPtr> headers_;
  std::vector<std::uint32_t> header_index_;
  std::vector<std::uint64_t> ends_;  // where each body ends
  std::size_t header_bytes_ = 0;
  std::uint32_t last_header_ = 0;
  std::string open_;    // the bodies, until sealed
  SharedBytes bodies_;  // the bodies, once sealed
  std::uint32_t sent_ = 0;
  std::uint32_t settled_count_ = 0;
  // Sorted, disjoint ranges [begin, end) of settled messages. There is usually just one.
  struct Settled {
    std::uint32_t begin;
    std::uint32_t end;
  };
  std::vector<Settled> settled_;
};

}  // namespace segue::client
