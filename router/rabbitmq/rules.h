#pragma once

// Rules about messages that every protocol on TCP takes from RabbitMQ. For the rule about user_id,
// see Dialect::strict_user_id.

#include <cstdint>
#include <string_view>

#include "common/catalog/catalog_state.h"
#include "segue/v1/types.pb.h"

namespace segue::router::rabbitmq {

/// Returns true if a publisher that has asked for no confirm need not learn that its message was
/// rejected with `error`. For any other error, the protocol must close the channel or connection.
bool may_drop_silently(const v1::Error& error);

struct DeliveryCount {
  std::uint32_t value = 0;
  /// True if the value can change with the catalog, and so must not be cached.
  bool uses_catalog = false;
};

/// Returns the delivery count to report for a message that its queue in `vhost` has failed to
/// deliver `counted` times. The first delivery of a dead letter reports instead how often consumers
/// of quorum queues have rejected it.
DeliveryCount reported_delivery_count(const CatalogState& catalog, std::string_view vhost,
                                      const v1::MessageHeader& header, std::uint32_t counted);

}  // namespace segue::router::rabbitmq
