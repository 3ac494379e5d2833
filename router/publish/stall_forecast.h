#pragma once

#include <cstdint>
#include <optional>

#include "router/publish/batch_router.h"

namespace segue::router {

/// Finds out from its header whether a publish without a confirm would have to wait, so that its
/// body can stay in the socket. Not thread-safe.
class StallForecast {
 public:
  /// The references must outlive this object.
  StallForecast(const PublishContext& context, const BatchRouter& router, const PublishQuota& quota,
                InflightPublishes& shards)
      : context_(context), router_(router), quota_(quota), shards_(shards) {}

  /// Returns the first stall that a message of `bytes` would meet now. Returns nullopt if there is
  /// none, or if routing the message takes more than `budget`.
  std::optional<Stall> find(const Session& session, const v1::MessageHeader& header,
                            std::uint64_t bytes, RoutingBudget& budget);

 private:
  std::optional<Stall> find_in_shards(const Route& route);

  const PublishContext& context_;
  const BatchRouter& router_;
  const PublishQuota& quota_;
  InflightPublishes& shards_;
};

}  // namespace segue::router
