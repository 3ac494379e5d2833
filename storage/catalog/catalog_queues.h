#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/proto_helpers/packed_entries.h"

namespace segue::storage {

/// Looks up the queues of a catalog by id. Used to decide whether a queue's stored messages survive
/// a restart.
class CatalogQueues {
 public:
  /// `catalog` must hold the entire catalog, as returned by CatalogDb::load().
  explicit CatalogQueues(const PackedEntries& catalog);

  /// Returns true if the queue is transient or was deleted, so a restart discards its data.
  bool is_gone(QueueId queue) const;
  /// Returns the highest queue id ever assigned.
  QueueId last_id() const { return QueueId{last_id_}; }
  /// Returns the queue's name, or an empty string if the queue is unknown.
  std::string name_of(QueueId queue) const;
  /// Returns the names of the shard's durable queues.
  std::vector<std::string> durable_of(ShardId shard) const;

 private:
  struct Queue {
    std::string name;
    ShardId shard;
    bool durable = false;
  };
  std::uint64_t last_id_ = 0;
  std::map<std::uint64_t, Queue> queues_;
};

}  // namespace segue::storage
