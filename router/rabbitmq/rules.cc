#include "router/rabbitmq/rules.h"

#include <algorithm>

#include "common/messages/redrive.h"
#include "common/rules/queue_arguments.h"

namespace segue::router::rabbitmq {

bool may_drop_silently(const v1::Error& error) {
  // A full queue with x-overflow is the application's choice, and not a failure of the broker.
  return code_from_number(error.code()) == Code::kQueueFull;
}

DeliveryCount reported_delivery_count(const CatalogState& catalog, std::string_view vhost,
                                      const v1::MessageHeader& header, std::uint32_t counted) {
  if (counted > 0) return {counted};
  const std::vector<Rejections> history = rejections_of(header);
  std::int64_t total = 0;
  for (const Rejections& rejections : history) {
    const v1::QueueDefinition* const queue = catalog.find_queue(vhost, rejections.queue);
    if (queue != nullptr && is_quorum(*queue)) total += rejections.count;
  }
  return {static_cast<std::uint32_t>(std::min<std::int64_t>(total, UINT32_MAX)), !history.empty()};
}

}  // namespace segue::router::rabbitmq
