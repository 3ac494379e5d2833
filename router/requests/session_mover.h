#pragma once

#include <string>
#include <utility>

#include "common/base/loop_time.h"
#include "router/catalog/catalog_view.h"
#include "router/delivery/delivery_path.h"
#include "router/session/session.h"

namespace segue::router {

/// Asks native clients to move to another router. See v1::Reconnect. Not thread-safe.
class SessionMover {
 public:
  /// A client gets `timeout` to finish its work. The references must outlive this object.
  SessionMover(std::string router_id, Duration timeout, const CatalogView& catalog,
               const DeliveryPath& delivery, const LoopTime& time)
      : router_id_(std::move(router_id)),
        timeout_(timeout),
        catalog_(catalog),
        delivery_(delivery),
        time_(time) {}

  /// Returns true if the session can move without losing a queue, or its place as the only consumer
  /// of one.
  bool is_movable(const Session& session) const;
  /// Sends Reconnect. Requires an open session that accepts it.
  void ask_to_move(Session& session, std::string reason) const;

 private:
  const std::string router_id_;
  const Duration timeout_;
  const CatalogView& catalog_;
  const DeliveryPath& delivery_;
  const LoopTime& time_;
};

}  // namespace segue::router
