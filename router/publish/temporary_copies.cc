#include "router/publish/temporary_copies.h"

#include <algorithm>
#include <utility>

#include "common/rules/queue_kind.h"

namespace segue::router {

DroppedCopies drop_temporary_copies(const CatalogView& catalog, PendingPublish& publish) {
  DroppedCopies dropped;
  if (std::exchange(publish.targets_checked_at, catalog.index()) == catalog.index()) return dropped;
  const auto drop = [&](const v1::QueueTarget& target) {
    const v1::QueueDefinition* const queue = catalog.state().find_queue(
        target.is_partition() ? publish.partition_of : QueueId(target.queue_id()));
    if (queue != nullptr && !is_subscriber_queue(*queue)) return false;
    if (queue != nullptr) dropped.example = queue->name();
    dropped.count += target.messages().empty() ? publish.count
                                               : static_cast<std::uint32_t>(target.messages_size());
    return true;
  };
  auto& targets = *publish.wire.mutable_targets();
  targets.erase(std::remove_if(targets.begin(), targets.end(), drop), targets.end());
  return dropped;
}

}  // namespace segue::router
