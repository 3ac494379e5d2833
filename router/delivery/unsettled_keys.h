#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <utility>

#include "common/base/ids.h"
#include "router/base/ids.h"
#include "router/catalog/catalog_view.h"
#include "router/nodes/shard_routes.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// Remembers the message group of each delivery that a client has not settled. After a failure has
/// requeued such deliveries, tells the shard which groups the client still owns, and later that it
/// has finished with them (docs/decisions/0073).
///
/// Deliveries are identified as the client knows them: by consumer number, which is 0 for Get, and
/// tag. They are remembered even after their consumer was cancelled. Not thread-safe.
class UnsettledKeys {
 public:
  /// Further deliveries of a session are not remembered. This bounds what a node must process.
  static constexpr std::size_t kMaxPerSession = 65536;

  using Keys = google::protobuf::RepeatedField<std::uint64_t>;
  /// The subscription on which deliveries have arrived.
  struct Source {
    ConsumerId id;
    QueueId queue;
    const ShardRoute* route;
    std::uint64_t ack_timeout_ms;  // see Subscribe.ack_timeout_ms
  };

  /// The references must outlive this object.
  UnsettledKeys(const CatalogView& catalog, ShardRoutes& routes)
      : catalog_(catalog), routes_(routes) {}

  /// Records deliveries with consecutive tags. `keys` is NodeDelivery.keys, so it is usually empty.
  void on_delivered(SessionId session, std::uint64_t consumer, std::uint64_t first_tag,
                    const Keys& keys, const Source& source);
  void on_settle(SessionId session, const v1::Settle& settle);
  /// Forgets the deliveries of a consumer that the broker has ended.
  void end_consumer(SessionId session, std::uint64_t consumer) {
    forget(session, {consumer, 0}, {consumer, UINT64_MAX});
  }
  void end_session(SessionId session) { forget(session, {0, 0}, {UINT64_MAX, UINT64_MAX}); }

  /// Notes that the selected shards have lost this router's consumers.
  void on_lost(const RouteFilter& lost);
  /// Reports the keys that the shards on `node` have lost. Call right after resubscribing.
  void restore(const Node& node);

  std::size_t count(SessionId session) const;
  /// Returns the number of sessions with records. Used to detect leaks.
  std::size_t retained_count() const { return sessions_.size(); }

 private:
  /// The shard tracks a delivery as unacknowledged, has lost it in a failure, or keeps its key.
  enum class State : std::uint8_t { kUnacked, kLost, kKept };
  struct Delivery {
    Source source;
    std::uint64_t key;
    State state;
  };
  using Tag = std::pair<std::uint64_t, std::uint64_t>;  // the consumer's number, and the tag

  /// Forgets the deliveries from `first` to `last`, and releases the keys that shards keep for
  /// them.
  void forget(SessionId session, Tag first, Tag last);

  const CatalogView& catalog_;
  ShardRoutes& routes_;
  std::map<SessionId, std::map<Tag, Delivery>> sessions_;
};

}  // namespace segue::router
