#pragma once

#include <cstdint>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>

#include "client/consumer_set.h"
#include "client/publish_window.h"

namespace segue::client {

/// The pseudo-queue through which a session receives replies.
inline constexpr const char* kReplyQueue = "amq.reply-to";

/// The RPC calls of a connection's Requester. Publishes their requests while replies can arrive,
/// and completes each call once, with its reply or an error. Used only on the I/O thread.
class CallTable {
 public:
  struct Call {
    Message request;
    TimePoint deadline;
    std::promise<Result<Delivery>> reply;
  };

  /// The references must outlive the table.
  CallTable(PublishWindow& window, const ConsumerSet& consumers)
      : window_(window), consumers_(consumers) {}

  /// Starts accepting calls. `replies` is the consumer through which their replies arrive.
  void open(std::shared_ptr<ConsumerCore> replies) { replies_ = std::move(replies); }
  /// Fails all calls with `reason`, and forgets the consumer.
  void close(const Error& reason);
  /// Queues a call, whose request a later poll() publishes. Requires that open() was called.
  void add(Call call);
  /// Takes the replies that have arrived, and publishes or expires the other calls.
  /// Keeps new calls waiting unless `may_start` is set.
  void poll(TimePoint now, bool may_start);
  /// Returns true if a call that was published has no reply yet.
  bool awaits_reply() const { return !calls_.empty() && calls_.begin()->first <= last_published_; }
  /// Fails the calls that were published, because their reply queue is gone with the session.
  void end_session();
  std::optional<TimePoint> deadline() const;

 private:
  void take_replies();
  void publish_waiting();
  /// Passes `result` to the caller and removes the call. Ignores an unknown id, which belongs to a
  /// duplicate or late reply.
  void complete(std::uint64_t id, Result<Delivery> result);

  PublishWindow& window_;
  const ConsumerSet& consumers_;
  std::shared_ptr<ConsumerCore> replies_;
  std::map<std::uint64_t, Call> calls_;  // by id, which is also the correlation id
  std::set<std::pair<TimePoint, std::uint64_t>> deadlines_;
  std::uint64_t last_id_ = 0;
  std::uint64_t last_published_ = 0;  // calls are published in the order of their ids
};

}  // namespace segue::client
