#pragma once

// The ways in which the virtual host FlowRun::kTenant misbehaves. See "Two virtual hosts" in
// README.md.

#include <cstdint>
#include <functional>

#include "tests/simulation/flow_run.h"
#include "tests/simulation/tenant_client.h"

namespace segue::simulation::troubles {

/// What the troubles of one run share.
struct Stage {
  FlowRun& run;
  /// The shard on which both virtual hosts have their queues. Its node stays up.
  ShardId shard;
  TenantClient shop{run, FlowRun::kShop};
  TenantClient tenant{run, FlowRun::kTenant};
  /// A queue of the tenant that cannot store publishes. Set by the troubles that cause this.
  AmqpQueue stalled = {};
  /// A queue of the shop on the same node. Set only by lose_node().
  AmqpQueue stalled_orders = {};
};

/// A trouble that has begun. A run calls `check` once all of its troubles have begun, and `end`
/// once all are checked. After `end`, the remaining messages can be consumed.
struct Trouble {
  std::function<void()> check = [] {};
  std::function<void()> end = [] {};
};

// ---- The pools of a node

/// The node's `memory_limit` that the next two troubles require.
inline constexpr std::uint64_t kNodeMemoryLimit = 80 << 20;
/// Fills the lookahead with the messages behind hung jobs. The shop has a hung job too.
Trouble stick_keys(Stage& stage);
/// Fills the memory for deduplication with many windows. The shop has one window.
Trouble fill_windows(Stage& stage);
/// Reserves one message after another, each with a new reservation id.
Trouble reserve_messages(Stage& stage);

// ---- Causes of a wait. Each sets Stage::stalled.

/// Shrinks the files and messages of `config`, as fill_disks() requires.
void scale_down_storage(ClusterConfig& config);
/// Gives the disks a finite size, and publishes more than fits to a queue without a consumer.
Trouble fill_disks(Stage& stage);
/// Does the same with disks so large that a node's fixed reserve is less than a tenth of them, and
/// checks that the queue gets nine tenths. Requires that no other trouble has stored messages.
Trouble fill_large_disks(Stage& stage);
/// Exceeds the tenant's `max_bytes`.
Trouble fill_quota(Stage& stage);
/// Stops a node that is neither the catalog leader nor the owner of Stage::shard. Requires three
/// nodes without replicas.
Trouble lose_node(Stage& stage);

// ---- Publishers without confirms that wait for Stage::stalled, for longer than any timeout

/// These stay connected. Unless the storage is scaled down, they send about the router's budget.
Trouble block_small_messages(Stage& stage);
Trouble block_large_messages(Stage& stage);
/// Blocks 80 publishers, beside which each virtual host sends a burst to a healthy node.
Trouble block_beside_bursts(Stage& stage);
/// Blocks one channel, which then calls methods for another queue and for its own.
Trouble block_a_channel(Stage& stage);
/// Lets more publishers than `limits.max_sessions` send a few messages each, and leave. Requires
/// that they fit into the tenant's share of the router's pool, at about 10 KiB each.
Trouble leave_while_waiting(Stage& stage);
/// Lets more publishers leave than that whole pool holds, and then some of the shop. Only the
/// tenant's messages may be dropped. Requires lose_node().
Trouble leave_in_crowds(Stage& stage);

// ---- Uploads

/// Starts more slow uploads of mixed sizes than fit, and keeps adding smaller ones. Requires
/// routers of 64 MiB, because a smaller one lets the largest messages pass only one at a time.
Trouble upload_slowly(Stage& stage);

}  // namespace segue::simulation::troubles
