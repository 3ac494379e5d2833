#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "common/base/loop_time.h"
#include "router/catalog/catalog_view.h"
#include "router/catalog/departed_routers.h"
#include "router/nodes/node_table.h"
#include "router/session/request_context.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Asks all routers of the cluster about their own clients, and answers their queries. Routers have
/// no links to each other, so a node relays both. Not thread-safe.
class RouterPeers {
 public:
  /// Returns this router's part of the result.
  using Answer = std::function<v1::Reply(const v1::RouterQuery&)>;
  using Replies = std::map<std::string, v1::Reply>;  // by router id
  /// `result` is empty except for its `missing_routers`.
  using Done = std::function<void(Replies& replies, v1::Reply result)>;
  enum class Reach : bool { kThisRouter, kAllRouters };

  /// The references must outlive this object.
  RouterPeers(std::string router_id, const CatalogView& catalog, NodeTable& nodes,
              const DepartedRouters& departed, SessionTable& sessions, const LoopTime& time,
              Answer answer)
      : router_id_(std::move(router_id)),
        catalog_(catalog),
        nodes_(nodes),
        departed_(departed),
        sessions_(sessions),
        time_(time),
        answer_(std::move(answer)) {}

  /// Calls `done` once each router has answered on behalf of the request's user, or has had two
  /// seconds to do so. A router that may be running but cannot be asked is missing too. May call
  /// `done` at once. Never calls it after the session has ended.
  void gather(const RequestContext& context, v1::Request request, Done done,
              Reach reach = Reach::kAllRouters);
  /// Like the function above, but asks on behalf of no user, and always calls `done`. Only routers
  /// that were asked can be missing.
  void gather(v1::RouterQuery query, Done done);
  /// Like the function above, but asks only the other routers.
  void announce(v1::RouterQuery query, Done done);

  const std::string& router_id() const { return router_id_; }
  /// Returns true if `router` is another router, and a node reaches it.
  bool reaches(const std::string& router) const {
    return router != router_id_ && nodes_.any_reaches_router(router);
  }
  /// Returns a number that grows whenever reaches() becomes false for a router.
  std::uint64_t disappearances() const { return departed_.disappearances(); }

  void on_relay(Node& node, v1::Relay& message);
  void on_tick();

 private:
  struct Gather {
    std::optional<SessionId> session;
    v1::RouterQuery query;
    Done done;
    bool asks_self = true;
    TimePoint deadline{};
    std::map<std::string, Node*> awaited{};  // the node that relays to each router
    Replies replies{};
    v1::Reply result{};
  };

  /// Returns the other routers that a node reaches, each with the best node to relay to it.
  std::map<std::string, Node*> other_routers() const;
  bool is_abandoned(const Gather& gather) const;
  void start_waiting();
  void finish(Gather& gather);

  const std::string router_id_;
  const CatalogView& catalog_;
  NodeTable& nodes_;
  const DepartedRouters& departed_;
  SessionTable& sessions_;
  const LoopTime& time_;
  const Answer answer_;
  /// Starts at the time, so that a late reply to an earlier process matches no query.
  std::uint64_t next_id_ = static_cast<std::uint64_t>(time_.wall_ms) << 16;
  std::map<std::uint64_t, Gather> running_;
  std::deque<Gather> waiting_;
};

}  // namespace segue::router
