#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/base/step.h"
#include "common/catalog/catalog_state.h"
#include "common/process/logging.h"
#include "common/routing/compiled_exchanges.h"
#include "common/zmq/node_link.h"
#include "node/shards/dead_letter/dead_letter_transport.h"

namespace segue::node {

/// Routes dead letters using the local catalog and sends them over one link per target node,
/// including this node. Links are opened on first use. Reactor thread only.
class DeadLetterLinks final : public DeadLetterTransport {
 public:
  struct Options {
    /// The configured endpoints by node id. The catalog supplies the others.
    std::map<std::string, std::string> nodes;
    /// Template for every link; the node id and endpoint are filled in.
    NodeLink::Options link;
    std::size_t hash_ring_bytes = CompiledExchanges::kDefaultCacheBytes;
    std::function<bool()> catalog_is_current = [] { return true; };
    /// Returns this node's cached etcd record of a shard, or null. After a failover, it names the
    /// new leader sooner than the catalog, which may itself be unavailable.
    std::function<const v1::ReplicaSet*(ShardId)> find_record = [](ShardId) { return nullptr; };
  };

  /// The references must outlive this object.
  DeadLetterLinks(Options options, const CatalogState& catalog, DeadLetterListener& listener,
                  LinkConnector connect, Random& random, Logger& log);
  ~DeadLetterLinks() override;

  Step route(std::string_view vhost, const v1::MessageHeader& header, RouteWalk& walk,
             RoutingBudget& budget, std::vector<DeadLetterTarget>& targets,
             CatalogIndex& version) override;
  bool routes_are_current() const override { return options_.catalog_is_current(); }
  QueueId next_queue_id() const override { return QueueId(catalog_.next_queue_id()); }
  bool reachable(ShardId shard) override;
  void publish(v1::ShardPublish publish, std::vector<SharedBytes> bodies,
               CatalogIndex min_catalog_index) override;

  // ---- Event loop

  /// Processes incoming frames. Returns true if more may be waiting.
  bool poll(TimePoint now);
  TimePoint next_timer() const;
  /// Sends the batches published in this loop iteration.
  void flush(TimePoint now);
  /// Closes all links permanently.
  void close(TimePoint now);

 private:
  class Peer;

  const std::string& leader_of(ShardId shard) const;
  Peer* peer_of(ShardId shard);
  /// Closes the links to nodes that were removed or whose endpoint has changed.
  void drop_outdated_peers(TimePoint now);

  const Options options_;
  const CatalogState& catalog_;
  DeadLetterListener& listener_;
  const LinkConnector connect_;
  Random& random_;
  Logger& log_;
  CompiledExchanges exchanges_;
  std::map<std::string, std::unique_ptr<Peer>> peers_;  // by node id
  std::map<ShardId, std::string> last_nodes_;  // the node that last received each shard's batches
  CatalogIndex peers_checked_at_;
  bool closed_ = false;
};

}  // namespace segue::node
