#pragma once

#include <cstdint>

#include "router/flow/memory_pool.h"
#include "router/publish/pending_publish.h"

namespace segue::router {

/// Bounds the publishes that wait without their clients. Not thread-safe.
///
/// A held publish with MQTT's QoS 0 takes memory of its virtual host instead of its session's
/// window, so the client can go on, disconnect or reconnect. It waits in InflightPublishes or in
/// PublishQuota. MemoryGovernor charges the sessions whose clients have left to the same pool.
class HeldPublishes {
 public:
  /// One virtual host may take half of `bytes`. See MemoryPool.
  explicit HeldPublishes(std::uint64_t bytes) { pool_.set_capacity(bytes); }

  bool has_room(const PendingPublish& publish) const;
  /// Detaches the publish from its session, to which the caller must have reported it as stored.
  /// The publish must not outlive this object.
  void hold(PendingPublish& publish);
  MemoryPool& pool() { return pool_; }
  void on_tick() { pool_.prune(); }

  /// Returns the number of held messages. A message counts once for each of its shards.
  std::uint64_t messages() const { return messages_; }

 private:
  MemoryPool pool_;
  std::uint64_t messages_ = 0;
};

}  // namespace segue::router
