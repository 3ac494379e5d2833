#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <unordered_map>

#include "common/base/ids.h"
#include "router/nodes/shard_routes.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Tracks the settles (acks, rejects and requeues) that clients want confirmed as durable. A settle
/// may span several nodes, and SettleOk is sent when all of them have replied. Not thread-safe.
class SettleConfirms {
 public:
  /// Collects the nodes' replies to one client Settle frame, which is split into one part per
  /// queue.
  struct Join {
    SessionId session;
    std::uint64_t confirm_id = 0;
    std::uint32_t pending = 0;
    std::optional<v1::Error> error;  // the first failure, if any
  };
  using JoinPtr = std::shared_ptr<Join>;

  explicit SettleConfirms(SessionTable& sessions) : sessions_(sessions) {}

  static JoinPtr begin(SessionId session, std::uint64_t confirm_id);
  /// Makes `join` wait for a reply over `route`. Returns the confirm_id to send.
  std::uint64_t add(const JoinPtr& join, const ShardRoute& route, ConsumerId consumer);
  /// Makes `join` wait for a settle that cannot be sent yet, but fails it at `deadline`. Returns
  /// the id for resume().
  std::uint64_t postpone(const JoinPtr& join, const ShardRoute& route, ConsumerId consumer,
                         TimePoint deadline);
  /// Ends that wait, and returns its join. The caller must finish() it. Returns null if it has
  /// failed.
  JoinPtr resume(std::uint64_t id);
  void on_tick(TimePoint now);
  /// Sends SettleOk to the client if no node reply is outstanding. Call it after the last add().
  void finish(const JoinPtr& join) { reply_if_complete(*join); }

  void on_settle_ok(const Node& node, const v1::SettleOk& settle_ok);
  /// Fails the unconfirmed settles of the selected routes, because they may not be durable.
  void on_lost(const RouteFilter& lost);
  /// Fails the consumer's pending settles with `error`, or confirms them if it is null.
  void on_consumer_gone(ConsumerId consumer, const v1::Error* error);
  void end_session(SessionId session);

  std::size_t pending_count(SessionId session) const;
  std::size_t pending() const { return pending_.size(); }

 private:
  struct PendingPart {
    const ShardRoute* route;
    ConsumerId consumer;
    JoinPtr join;
    bool is_postponed = false;
  };

  JoinPtr remove_part(std::map<std::uint64_t, PendingPart>::iterator part);
  void close_part(std::map<std::uint64_t, PendingPart>::iterator part, const v1::Error* error);
  void reply_if_complete(Join& join);

  SessionTable& sessions_;
  std::uint64_t next_id_ = 1;
  std::map<std::uint64_t, PendingPart> pending_;
  std::deque<std::pair<TimePoint, std::uint64_t>> deadlines_;  // of the postponed parts
  std::unordered_map<SessionId, std::size_t> pending_by_session_;
};

}  // namespace segue::router
