#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/messages/expiry.h"

namespace segue {

/// A parsed batch of messages whose bodies stay in the receive buffer. Immutable, so queues,
/// deliveries and disk writes can share it across threads.
class MessageBatch {
  struct PrivateTag {};

 public:
  /// A header of at most this size is scanned again whenever one of its fields is needed.
  static constexpr std::size_t kSmallHeaderBytes = 512;

  /// Parses a serialized segue.v1.MessageBatch, decoding only the TTL, delay and priority of each
  /// header. Returns FRAME_ERROR if the batch is empty, a header index is out of range, or the
  /// sizes do not add up to bodies.size().
  static Result<std::shared_ptr<const MessageBatch>> parse(SharedBytes batch, SharedBytes bodies);
  /// Public only so that parse() can use std::make_shared. Call parse() instead.
  explicit MessageBatch(PrivateTag) {}

  std::uint32_t count() const { return static_cast<std::uint32_t>(offsets_.size() - 1); }
  /// Returns a message's serialized MessageHeader. Valid for the lifetime of the batch.
  std::string_view header(std::uint32_t message) const { return headers_[header_number(message)]; }
  /// Returns the index of the message's header in distinct_headers(). Messages can share a header.
  std::uint32_t header_number(std::uint32_t message) const {
    return header_index_.empty() ? 0 : header_index_[message];
  }
  const std::vector<std::string_view>& distinct_headers() const { return headers_; }
  std::string_view body(std::uint32_t message) const {
    return {bodies_.data() + offsets_[message], body_size(message)};
  }
  /// Like body(), for a caller that may keep a large body without a copy.
  BodyView body_view(std::uint32_t message) const { return {bodies_, body(message)}; }
  std::uint32_t body_size(std::uint32_t message) const {
    return static_cast<std::uint32_t>(offsets_[message + 1] - offsets_[message]);
  }
  /// Returns the contiguous bodies of messages [first, first + count).
  SharedBytes body_run(std::uint32_t first, std::uint32_t count) const {
    return bodies_.slice(offsets_[first], offsets_[first + count] - offsets_[first]);
  }
  std::uint64_t body_bytes(std::uint32_t first, std::uint32_t count) const {
    return offsets_[first + count] - offsets_[first];
  }
  /// Returns the average bytes that one message takes in a queue besides its body: its header, its
  /// record and its index entry.
  std::uint64_t overhead_per_message() const { return mean_header_bytes_ + kStorageOverhead; }
  /// Returns the message's TTL in milliseconds, or kNoExpiration.
  std::int64_t expiration(std::uint32_t message) const {
    return expirations_.empty() ? kNoExpiration : expirations_[header_number(message)];
  }
  /// Returns the shortest message TTL in the batch, or kNoExpiration.
  std::int64_t min_expiration() const { return min_expiration_; }
  bool can_expire() const { return min_expiration_ != kNoExpiration; }
  std::uint32_t highest_priority() const { return highest_priority_; }
  /// Returns true if any message requests delayed delivery.
  bool any_delayed() const { return any_delayed_; }
  /// Returns true if any header has extra_routing_keys.
  bool any_extra_keys() const { return any_extra_keys_; }
  /// Returns true if any body has at least kMinSharedBytes.
  bool any_large_body() const { return any_large_body_; }
  /// Returns the message's earliest delivery time in Unix milliseconds, given its arrival time.
  std::int64_t due(std::uint32_t message, std::int64_t arrived_ms) const {
    return any_delayed_ ? times_[header_number(message)].due(arrived_ms) : arrived_ms;
  }
  /// Returns find_times() of the message's header, without scanning a large header again.
  MessageTimes times(std::uint32_t message) const {
    return header(message).size() > kSmallHeaderBytes ? times_[header_number(message)]
                                                      : find_times(header(message));
  }
  /// These return the buffers that were passed to parse().
  const SharedBytes& serialized() const { return serialized_; }
  const SharedBytes& bodies() const { return bodies_; }
  /// Returns the approximate memory retained by the batch, except for bodies that a MemoryAccount
  /// counts.
  std::size_t memory_bytes() const;

 private:
  static constexpr std::uint64_t kStorageOverhead = 60;

  /// Fills headers_, header_index_ and offsets_ from serialized_. Returns false on malformed or
  /// unusually encoded input.
  bool read_columns();
  void find_message_times();

  SharedBytes serialized_;
  SharedBytes bodies_;
  std::vector<std::string_view> headers_;  // views into serialized_
  std::vector<std::uint32_t> header_index_;
  std::uint64_t mean_header_bytes_ = 0;  // over all messages
  std::vector<std::uint64_t> offsets_;   // start of each body in bodies_, then the end of the last
  // The message TTL specified by each entry of headers_. Empty if no message has a TTL.
  std::vector<std::int64_t> expirations_;
  std::int64_t min_expiration_ = kNoExpiration;
  std::uint32_t highest_priority_ = 0;
  // Set for each entry of headers_ that is large or specifies a delay. Empty if there is none.
  std::vector<MessageTimes> times_;
  bool any_delayed_ = false;
  bool any_extra_keys_ = false;
  bool any_large_body_ = false;
};

using MessageBatchPtr = std::shared_ptr<const MessageBatch>;

/// A run is a slice of one batch whose messages have consecutive sequence numbers in one queue.
struct MessageRun {
  Sequence first;
  MessageBatchPtr batch;
  std::uint32_t begin = 0;  // index in `batch` at which this run starts
  std::uint32_t count = 0;
  /// Enqueue time in Unix milliseconds, or 0 if unknown.
  std::int64_t arrived_ms = 0;
  /// True if the messages are in the internal queue that holds delayed messages until they are due.
  /// The storage engine then records each message's delay in place of its TTL.
  bool delayed = false;

  /// Returns the TTL of the message at `position` in the batch, or its delay if `delayed` is set.
  std::int64_t own_expiration(std::uint32_t position) const {
    return delayed ? batch->due(position, arrived_ms) - arrived_ms : batch->expiration(position);
  }
  /// Returns a lower bound on own_expiration() for `length` messages starting at `position`. For
  /// delayed messages, this is their shortest delay. Otherwise it is the shortest TTL in the entire
  /// batch, or kNoExpiration.
  std::int64_t min_own_expiration(std::uint32_t position, std::uint32_t length) const;
  Sequence last() const { return first.next(count - 1); }
  std::uint64_t body_bytes() const { return batch->body_bytes(begin, count); }
  /// Returns a slice of `length` messages, starting `skip` messages into this one.
  MessageRun part(std::uint32_t skip, std::uint32_t length) const {
    return {first.next(skip), batch, begin + skip, length, arrived_ms, delayed};
  }
};

/// Combines messages from several batches into one serialized MessageBatch. Messages that shared a
/// header in their source batch still share it. Consecutive messages with equal headers also share
/// one copy. Reusable after take(). Not thread-safe.
class MessageBatchBuilder {
 public:
  /// A batch for consumers omits the extra_routing_keys, which would reveal BCC recipients.
  enum class Reader : std::uint8_t { kBroker, kConsumer };

  MessageBatchBuilder() = default;
  explicit MessageBatchBuilder(Reader reader) : reader_(reader) {}

  /// Appends messages [first, first + count) of `batch`.
  void add(const MessageBatchPtr& batch, std::uint32_t first, std::uint32_t count);
  /// Appends one message. Copies `header` and shares `body`.
  void add(std::string_view header, SharedBytes body);
  /// Appends one message, but not its body, which the caller keeps.
  void add_header(std::string_view header, std::size_t body_size);

  std::uint32_t count() const { return static_cast<std::uint32_t>(sizes_.size()); }
  std::uint64_t body_bytes() const { return body_bytes_; }
  bool empty() const { return sizes_.empty(); }

  struct Built {
    std::string batch;                // a serialized segue.v1.MessageBatch
    std::vector<SharedBytes> bodies;  // the message bodies in order; a buffer may hold several
    std::uint64_t body_bytes = 0;
    std::uint32_t count = 0;
  };
  /// Returns the batch and resets the builder.
  Built take();

 private:
  std::uint32_t intern(std::string_view header);
  void add_body(SharedBytes body);

  Reader reader_ = Reader::kBroker;
  std::string headers_;  // the serialized `headers` field
  std::uint32_t header_count_ = 0;
  std::size_t last_header_bytes_ = 0;  // the last header is at the end of headers_
  std::vector<std::uint32_t> header_index_;
  std::vector<std::uint32_t> sizes_;
  std::vector<SharedBytes> bodies_;
  std::uint64_t body_bytes_ = 0;
  // These two members avoid copying a shared header twice. The first is the batch last passed to
  // add(). The second maps that batch's header indexes to indexes in the new batch.
  MessageBatchPtr known_batch_owner_;
  std::vector<std::uint32_t> known_numbers_;
};

}  // namespace segue
