#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <optional>

#include "router/wire/session_link.h"
#include "router/wire/wire_protocol.h"

namespace segue::router {

class WireContext;

/// Sends a connection's requests as the limit on requests in flight allows. Repeats a request while
/// its node is unavailable, because these protocols cannot report a temporary failure. That ends
/// after timeouts.shard_unavailable_timeout, or when the connection fails. The time does not count
/// while an overtaken publish waits (see PublishOrder). Not thread-safe.
class RequestQueue {
 public:
  using OnReply = SessionLink::OnReply;
  enum class Attempt { kFirst, kRepeated };
  /// Returns false to withdraw a request instead of making the attempt.
  using MaySend = std::function<bool(Attempt)>;

  /// The references must outlive this object.
  RequestQueue(const WireServices& services, WireContext& context)
      : services_(services), context_(context) {}

  /// Sends the request now if it can. Requests start in order, except for repetitions. A Consume
  /// request gets its consumer number here, and ConsumeOk returns it. `on_reply` runs within poll()
  /// or SessionLink::on_reply(), and never after the session has been dropped.
  ///
  /// `may_send`, if set, is asked after each temporary error, and before an attempt that has had to
  /// wait. For a withdrawn request, `on_reply` receives a temporary error.
  void send(v1::Request request, OnReply on_reply, MaySend may_send = {});
  /// Sends a request that is not repeated.
  void send_once(v1::Request request, OnReply on_reply) {
    send(std::move(request), std::move(on_reply),
         [](Attempt attempt) { return attempt == Attempt::kFirst; });
  }
  /// Sends the requests that have waited.
  void poll() {
    if (!failed_.empty() || !waiting_.empty()) send_waiting();
  }
  /// Returns when poll() must run to repeat a request.
  TimePoint next_timer() const {
    return failed_.empty() ? TimePoint::max() : failed_.front().retry_at;
  }

  /// Returns true if every request has had its reply.
  bool empty() const { return bytes_ == 0; }
  /// Returns true if the connection must stop reading input that causes requests.
  bool backed_up() const { return bytes_ >= kMaxBytes; }
  std::uint64_t memory_bytes() const { return bytes_; }
  /// Forgets the requests. Requires that the session has been dropped.
  void clear();

 private:
  static constexpr std::uint64_t kMaxBytes = 1 << 20;

  struct Entry {
    v1::Request request;
    OnReply on_reply;
    MaySend may_send;
    std::uint64_t bytes;
    std::optional<v1::Reply> failure = {};    // the latest
    TimePoint give_up_at = TimePoint::max();  // set by the first failure
    TimePoint retry_at = {};
  };
  using Entries = std::list<Entry>;

  bool can_send() const;
  bool may_send(const Entry& entry) const;
  void send_waiting();
  void send_first();
  void on_reply(Entries::iterator entry, v1::Reply& reply, const SharedBytes& body);
  /// Removes the entry from `entries`, and passes the reply to its callback.
  void finish(Entries& entries, Entries::iterator entry, v1::Reply& reply, const SharedBytes& body);

  const WireServices& services_;
  WireContext& context_;
  Entries waiting_;
  Entries sent_;
  Entries failed_;  // by retry_at
  std::uint64_t bytes_ = 0;
};

}  // namespace segue::router
