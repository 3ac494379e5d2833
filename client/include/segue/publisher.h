#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <future>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "segue/message.h"
#include "segue/result.h"

namespace segue::client {

class ConnectionCore;

/// The minimum durability that a confirm guarantees.
enum class Durability {
  kUnknown,
  kSync,       // synced to disk, so the message survives power loss
  kInterval,   // written to a file; synced within the queue's sync interval
  kTransient,  // in memory only
};

/// An inclusive range of publish sequence numbers.
struct SeqRange {
  std::uint64_t first = 0;
  std::uint64_t last = 0;
  std::uint64_t count() const { return last - first + 1; }
};

/// A range of rejected messages and the reason. The client does not retry them.
struct Rejection {
  SeqRange seqs;
  Error error;
  /// The queues that rejected the messages. Any other matching queue keeps its copy.
  std::vector<std::string> queues;
};

/// The publishes that one frame confirms or rejects. The spans are valid only during the handler
/// call.
struct ConfirmEvent {
  std::span<const SeqRange> confirmed;
  /// The confirmed messages that matched no queue.
  std::span<const SeqRange> unroutable;
  std::span<const Rejection> rejected;
  Durability durability = Durability::kUnknown;
};

/// The confirm for a single message.
struct Confirmation {
  std::uint64_t seq = 0;
  /// True if the message matched no queue.
  bool unroutable = false;
  Durability durability = Durability::kUnknown;
};

/// Tells serve() whether a handler has read the future of a publish: std::future::get() moves the
/// result, and that sets `is_read`.
template <>
struct detail::ResultState<Confirmation> {
  ResultState() = default;
  ResultState(const ResultState&) = default;
  ResultState(ResultState&& other) noexcept {
    if (other.is_read) *other.is_read = true;
  }
  ResultState& operator=(const ResultState&) = default;
  ResultState& operator=(ResultState&&) = default;
  ~ResultState() = default;

  std::shared_ptr<std::atomic<bool>> is_read;
};

/// A mandatory message that matched no queue. `header` and `body` are valid only during the handler
/// call.
struct ReturnedMessage {
  std::uint64_t seq = 0;
  Error error;
  const MessageHeader& header;
  std::string_view body;
};

/// Publishes messages and reports their confirms. Owned by its Connection.
///
/// Each message gets the next sequence number ("seq") and is either confirmed or rejected, once.
/// After a reconnect, unconfirmed messages are resent in order and the broker discards duplicates.
///
/// Thread-safe. Messages published by one thread keep their order. Handlers run on the I/O thread
/// and should return quickly. They may call publish(), but any call that would block fails there
/// with NOT_ALLOWED.
class Publisher {
 public:
  Publisher(const Publisher&) = delete;
  Publisher& operator=(const Publisher&) = delete;

  /// Copies `body` into the outgoing batch and returns its sequence number. This is the fastest
  /// overload. The outcome is reported through on_confirm() and wait_for_confirms().
  ///
  /// May block while too many messages are unconfirmed; see ConnectionOptions::when_full. Fails
  /// with WINDOW_FULL, CLOSED, CONTENT_TOO_LARGE, or INVALID_ARGUMENT for an invalid header.
  Result<std::uint64_t> publish(const PreparedHeader& header, std::string_view body);
  /// Publishes like the overload above. Serializes `header` only if it differs from the previous
  /// one.
  Result<std::uint64_t> publish(const MessageHeader& header, std::string_view body);
  /// Publishes like the overloads above, but moves a large body instead of copying it.
  Result<std::uint64_t> publish(Message message);

  /// Publishes `message` and returns a future for its confirm. All errors are reported through the
  /// future. Slower than publish(), because each future needs a memory allocation.
  std::future<Result<Confirmation>> publish_confirmed(Message message);
  /// Publishes `message` and calls `on_settled` once, on the I/O thread, with the confirm or
  /// rejection. If this call returns an error, `on_settled` is never called.
  Result<std::uint64_t> publish(Message message,
                                std::function<void(const Result<Confirmation>&)> on_settled);

  /// Blocks until every message published so far is confirmed or rejected.
  ///
  /// Fails if a message of the calling thread was rejected since that thread's previous call. Also
  /// fails with another thread's rejection that nobody has seen, unless that thread is waiting too.
  /// The rejections of a job of Connection::serve() are reported only within that job. Returns
  /// TIMEOUT if messages are still unconfirmed after `timeout`, or CLOSED. Must not be called from
  /// a confirm handler.
  Status wait_for_confirms(std::chrono::milliseconds timeout = std::chrono::seconds(30));

  /// Sets the handler for confirms and rejections, replacing any previous one. Set it before
  /// publishing.
  void on_confirm(std::function<void(const ConfirmEvent&)> handler);
  /// Sets the handler for unroutable mandatory messages. It runs before their confirm.
  void on_return(std::function<void(const ReturnedMessage&)> handler);

  /// Returns the number of messages that are neither confirmed nor rejected yet.
  std::uint64_t unconfirmed() const;
  /// Return the number of messages confirmed, or rejected, since the connection was opened.
  std::uint64_t confirmed_total() const;
  std::uint64_t rejected_total() const;
  /// Returns the sequence number that the next message will get.
  std::uint64_t next_seq() const;
  /// Returns the id that the broker uses to deduplicate this publisher's messages.
  const std::string& producer_id() const;

 private:
  friend class ConnectionCore;
  explicit Publisher(ConnectionCore& core) : core_(core) {}

  ConnectionCore& core_;
};

}  // namespace segue::client
