#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/catalog/catalog_state.h"
#include "common/rules/catalog_rules.h"
#include "common/base/loop_time.h"
#include "router/nodes/node_table.h"
#include "segue/v1/catalog.pb.h"

namespace segue::router {

/// Operations on their way to the catalog's leader and back. Each is answered once; while the
/// leader is away they wait a little for its return, but for a declare or bind of what is there as
/// it is wanted: programs that begin with these start all the same. An operation whose link was
/// reset is asked again: all of them can be repeated. One thread.
class CatalogRequests {
 public:
  /// `outcome.error` is set when it failed.
  using Then = std::function<void(v1::CatalogOutcome& outcome)>;

  /// `leader_wait`: how long operations wait for a leader that is away; `timeout`: for its answer.
  CatalogRequests(NodeTable& nodes, const CatalogState& catalog, Random& random,
                  Duration leader_wait, Duration timeout, const LoopTime& turn)
      : nodes_(nodes),
        catalog_(catalog),
        rules_(UINT32_MAX, random),
        leader_wait_(leader_wait),
        timeout_(timeout),
        turn_(turn) {}

  /// `only_known`: what changes something is not asked, but CATALOG_UNAVAILABLE.
  void send(v1::CatalogOperation operation, Then then, bool only_known = false);
  void on_reply(v1::CatalogReply& reply);
  void on_node_up(Node& node);
  void on_node_down(Node& node);
  void on_tick();
  std::size_t open() const { return open_.size(); }

 private:
  struct Open {
    v1::CatalogRequest request;
    Then then;
    Node* sent_to;  // null: waits for a leader
    TimePoint deadline;
    bool asked_before;
  };

  void send_to(Node& leader, Open& open);
  /// What the leader would answer to what changes nothing.
  std::optional<v1::CatalogOutcome> known_outcome(const v1::CatalogOperation& operation);

  NodeTable& nodes_;
  const CatalogState& catalog_;
  CatalogRules rules_;
  const Duration leader_wait_;
  const Duration timeout_;
  const LoopTime& turn_;
  std::uint64_t next_id_ = 1;
  std::map<std::uint64_t, Open> open_;
};

}  // namespace segue::router
