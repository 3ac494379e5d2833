#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"

namespace segue {

/// Chooses a destination node for each shard, so that little data has to move. The result depends
/// only on the input. Even shard counts come before even bytes, because the count predicts a node's
/// future load, whereas a backlog may be gone in a minute. Not thread-safe.
class MovePlanner {
 public:
  struct Shard {
    /// The node that stores the shard now, or the home of a replicated shard.
    std::string source;
    /// The node that will store it. Equal to `source` if the shard stays.
    std::string destination;
    std::uint64_t bytes = 0;
    /// The nodes that have a replica.
    std::set<std::string> replicas = {};

    /// Returns true if `node` needs no further space to take over the shard.
    bool is_stored_on(const std::string& node) const {
      return node == source || replicas.contains(node);
    }
  };

  /// `shards` is indexed by shard number. `available_bytes` lists the nodes that may receive
  /// shards, with their free space. balance() prefers to leave the `exclusive_queue_shards` where
  /// they are, so that the exclusive queues stay spread over the nodes.
  MovePlanner(std::vector<Shard> shards,
              const std::map<std::string, std::uint64_t>& available_bytes,
              const std::vector<ShardId>& exclusive_queue_shards = {});

  /// Makes `node` the last choice for every shard. Call before planning.
  void avoid(const std::string& node);

  const std::vector<Shard>& shards() const { return shards_; }
  /// Returns the space that remains on `node` after the planned moves to it. Outgoing moves free no
  /// space, because they may run last.
  std::uint64_t room_on(const std::string& node) const;
  /// Returns true if `node` has space for `shard`, or needs no more for it.
  bool fits(std::uint32_t shard, const std::string& node) const;
  /// Sets the destination of `shard`, without checking for space.
  void assign(std::uint32_t shard, const std::string& node);
  /// Assigns `shard` to the least loaded node that has space. Returns false if there is none.
  bool assign_anywhere(std::uint32_t shard);
  /// Evens out the shard counts to within one, as far as space allows. Then relieves the nodes that
  /// store far more bytes than the average.
  void balance();

 private:
  struct Load {
    std::uint64_t available_bytes = 0;
    std::uint64_t incoming_bytes = 0;
    std::uint64_t bytes = 0;
    /// The sizes and numbers of the shards destined for the node, smallest first.
    std::set<std::pair<std::uint64_t, std::uint32_t>> shards = {};
    bool is_avoided = false;

    auto rank() const { return std::pair(shards.size(), bytes); }
    auto rank_as_target() const { return std::pair(is_avoided, rank()); }
  };
  using Entry = std::pair<const std::string, Load>;

  void add_load(std::uint32_t shard);
  void remove_load(std::uint32_t shard);
  /// Returns the node with the fewest shards among those with space for `shard`, or null. Returns
  /// an avoided node only if there is no other.
  const Entry* emptiest_for(std::uint32_t shard) const;
  /// Returns the shards that `load` should give away first, smallest first.
  std::vector<std::uint32_t> movable_shards(const Load& load) const;
  void balance_counts();
  void balance_bytes();
  /// Exchanges a shard of `heavy` for the smallest shard of `light`, to shed `excess` bytes.
  /// Returns false if no exchange is worth its cost.
  bool exchange(const Entry& heavy, const Entry& light, std::uint64_t excess);

  std::vector<Shard> shards_;
  std::set<std::uint32_t> exclusive_queue_shards_;
  std::map<std::string, Load> loads_;
};

}  // namespace segue
