#pragma once

#include <chrono>
#include <cstdint>
#include <future>
#include <memory>
#include <optional>
#include <stop_token>
#include <string_view>

#include "segue/message.h"
#include "segue/result.h"

namespace segue::client {

class DeliveredFrame;

/// Why a delivery no longer belongs to its consumer.
enum class RevokeReason : std::uint8_t {
  kTimedOut,      // the consumer timeout has requeued the message
  kCancelled,     // a client or an operator has cancelled the job, which is never redelivered
  kQueueDeleted,  // the message was deleted with its queue
  kRequeued,      // the message is back in its queue, for example after a node has lost it
  kSessionEnded,  // see Delivery::session_ended()
};

/// A handle to one delivered message. Cheap to copy and thread-safe. Returned views stay valid
/// while any copy, or the Deliveries it came from, exists.
///
/// Settle each delivery once, with ack(), reject(), requeue() or release(). These calls do not
/// block: settlements are batched and sent in the background. A delivery outlives a reconnect,
/// because the client claims it. A settlement made meanwhile is sent afterwards. See
/// session_ended() for the exceptions.
class Delivery {
 public:
  std::string_view body() const;
  std::string_view exchange() const;
  std::string_view routing_key() const;
  /// Returns the message properties, parsing them on first use.
  const Properties& properties() const;
  /// Returns the tag with which the delivery arrived. It is unique for a consumer in one session.
  std::uint64_t tag() const;
  /// Returns true if the message may have been delivered before.
  bool redelivered() const;
  /// Returns the number of earlier delivery attempts that ended without an ack.
  std::uint32_t delivery_count() const;
  /// Returns the message's offset if it comes from a stream. Settling it then only returns credit.
  std::optional<std::uint64_t> offset() const;

  /// Returns true once the delivery has ended with its session. Settling then has no effect, and
  /// the broker may have given the message to another consumer, so a long job can stop early.
  ///
  /// Stays false after a lost session while the client's claim is pending or has succeeded. Becomes
  /// true if the claim fails, the broker's grace period passes or the connection closes. Deliveries
  /// of get(), streams and exclusive queues are not claimed, nor are those that have timed out.
  bool session_ended() const;
  /// Returns the reason if the delivery was taken away, so that its job can stop early. Settle it
  /// anyway, because a cancelled job blocks its message group until then. A delivery with `no_ack`
  /// is never revoked.
  std::optional<RevokeReason> revoked() const;
  /// Returns a token that is stopped if the delivery is revoked before it is settled.
  ///
  /// A std::stop_callback runs on the I/O thread, without any lock of the library. It should return
  /// quickly, and calls that would block fail there with NOT_ALLOWED. If the token is already
  /// stopped, the callback runs in its constructor instead.
  std::stop_token stop_token() const;

  /// Acknowledges the message, which removes it from the queue. Does nothing with `no_ack`.
  void ack() const;
  /// Rejects the message without requeueing. It is dead-lettered or dropped. A dead letter has the
  /// first 500 bytes of the last `reason` that this function or requeue() was given.
  void reject(std::string_view reason = {}) const;
  /// Returns the message to its original position and increments its delivery count. A quorum queue
  /// without a delivery limit puts the message at the back instead.
  void requeue(std::string_view reason = {}) const;
  /// Like requeue(), but postpones redelivery by `delay` (at most ten years) instead of the queue's
  /// retry backoff.
  void requeue(std::chrono::milliseconds delay, std::string_view reason = {}) const;
  /// Returns the message to its original position without incrementing its delivery count.
  void release() const;
  /// Restarts the ack timeout (x-consumer-timeout) without settling. Has no effect if the timeout
  /// has already requeued the message.
  void extend() const;

  /// Acknowledges the message. The future succeeds once the ack is durable, after which the message
  /// is never redelivered.
  ///
  /// While the client reconnects, waits for its claim, for at most the broker's grace period. Fails
  /// with DISCONNECTED if session_ended() is true or the confirmation is lost with the session, in
  /// which case redelivery is possible. Fails with PRECONDITION_FAILED if the message was already
  /// settled or requeued.
  std::future<Status> ack_confirmed() const;

 private:
  friend class Deliveries;
  friend class HeldDeliveries;
  friend class WorkerPool;
  Delivery(std::shared_ptr<const DeliveredFrame> frame, std::uint32_t index)
      : frame_(std::move(frame)), index_(index) {}
  /// Returns a number that, unlike the tag, identifies the delivery across sessions.
  std::uint64_t id() const;

  std::shared_ptr<const DeliveredFrame> frame_;
  std::uint32_t index_;
};

/// An iterable batch of deliveries that arrived in one frame. Refers to the frame without copying
/// messages. Thread-safe.
class Deliveries {
 public:
  class Iterator {
   public:
    using value_type = Delivery;
    using difference_type = std::ptrdiff_t;
    using iterator_category = std::input_iterator_tag;
    using pointer = void;
    using reference = Delivery;

    Iterator() = default;
    Delivery operator*() const { return (*owner_)[at_]; }
    Iterator& operator++() {
      ++at_;
      return *this;
    }
    Iterator operator++(int) {
      Iterator before = *this;
      ++at_;
      return before;
    }
    bool operator==(const Iterator& other) const { return at_ == other.at_; }

   private:
    friend class Deliveries;
    Iterator(const Deliveries* owner, std::size_t at) : owner_(owner), at_(at) {}
    const Deliveries* owner_ = nullptr;
    std::size_t at_ = 0;
  };

  Deliveries() = default;

  std::size_t size() const { return count_; }
  bool empty() const { return count_ == 0; }
  /// Requires index < size().
  Delivery operator[](std::size_t index) const;
  /// Returns one message's body without creating a Delivery. Valid while this object exists.
  std::string_view body(std::size_t index) const;
  Iterator begin() const { return Iterator(this, 0); }
  Iterator end() const { return Iterator(this, count_); }

  /// The next four functions apply the Delivery function of the same name to the entire batch.
  void ack() const { settle(Settle::kAck); }
  void reject() const { settle(Settle::kReject); }
  void requeue() const { settle(Settle::kRequeue); }
  void release() const { settle(Settle::kRelease); }
  /// Restarts the ack timeout of every message in the batch.
  void extend() const { settle(Settle::kExtend); }
  std::future<Status> ack_confirmed() const;

 private:
  friend class DeliveredFrame;
  enum class Settle { kAck, kReject, kRequeue, kRelease, kExtend };
  void settle(Settle how) const;
  Deliveries(std::shared_ptr<const DeliveredFrame> frame, std::uint32_t first, std::uint32_t count)
      : frame_(std::move(frame)), first_(first), count_(count) {}

  std::shared_ptr<const DeliveredFrame> frame_;
  std::uint32_t first_ = 0;
  std::uint32_t count_ = 0;
};

}  // namespace segue::client
