#pragma once

#include <cstdint>
#include <string>

#include "router/delivery/delivery_path.h"
#include "router/memory/memory_governor.h"
#include "router/publish/publish_stats.h"
#include "router/requests/cluster_report.h"
#include "router/requests/session_mover.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Answers a RouterQuery about this router's own clients: their sessions, consumers and publishes.
/// Not thread-safe.
class LocalClients {
 public:
  using MemoryHolders = google::protobuf::RepeatedPtrField<v1::MemoryHolder>;

  /// `incarnation` makes the listed consumer ids unique in the cluster. The references must outlive
  /// this object.
  LocalClients(std::uint64_t incarnation, const CatalogView& catalog, SessionTable& sessions,
               const DeliveryPath& delivery, const MemoryGovernor& memory,
               const PublishStats& publishes, const ClusterReport& report,
               const SessionMover& mover, const LoopTime& time)
      : consumer_base_(incarnation >> 33 << 32),
        catalog_(catalog),
        sessions_(sessions),
        delivery_(delivery),
        memory_(memory),
        publishes_(publishes),
        report_(report),
        mover_(mover),
        time_(time) {}

  /// A queue_status request returns the queue's consumer that has held messages longest.
  v1::Reply answer(const v1::RouterQuery& query);
  /// Counts the consumers of the sessions that `query` may see. See kStalledConsumerMs.
  std::uint64_t stalled_consumers(const v1::RouterQuery& query) const;
  /// Returns the largest holders that `query` may see, once a wait for memory raises an alarm.
  MemoryHolders holders_in_long_wait(const v1::RouterQuery& query) const;

 private:
  static bool shows(const v1::RouterQuery& query, const Session* session);
  v1::SessionDescription describe(const Session& session) const;
  v1::ConsumerDescription describe(const Consumer& consumer) const;
  std::uint64_t held_ms(const Consumer& consumer) const;
  std::vector<const Consumer*> consumers_of(const std::string& vhost,
                                            const std::string& queue) const;
  v1::ListSessionsOk list_sessions(const v1::RouterQuery& query) const;
  v1::ListConsumersOk list_consumers(const v1::RouterQuery& query) const;
  v1::ListConsumersOk longest_holder(const v1::RouterQuery& query) const;
  v1::Reply longest_holders(const v1::RouterQuery& query) const;
  /// Returns the sessions that the user may see with the most memory for which deliveries or
  /// uploads wait.
  MemoryHolders memory_holders(const v1::RouterQuery& query, bool of_uploads) const;
  Status close(const v1::RouterQuery& query);
  void add_blocked_sessions(const v1::RouterQuery& query, v1::RouterDescription& router) const;
  /// Sets the figures by which `segue rebalance` spreads the clients.
  void add_client_load(const v1::RouterQuery& query, v1::RouterDescription& router) const;

  const std::uint64_t consumer_base_;
  const CatalogView& catalog_;
  SessionTable& sessions_;
  const DeliveryPath& delivery_;
  const MemoryGovernor& memory_;
  const PublishStats& publishes_;
  const ClusterReport& report_;
  const SessionMover& mover_;
  const LoopTime& time_;
};

/// These reduce a list to its busiest entries, in that order.
void keep_busiest(v1::ListPublishersOk& list);
void keep_busiest(v1::ListExchangeRatesOk& list);

}  // namespace segue::router
