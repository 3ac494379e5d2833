#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/names/fence_key.h"
#include "segue/v1/catalog.pb.h"

namespace segue::router::mqtt {

/// Identifies the connections that a fence concerns. `user` is a Principal::key().
struct FenceSubject {
  std::string_view vhost;
  std::string_view client_id;
  std::string_view user;
  FenceScope scope;
};

v1::Fence make_fence(const FenceSubject& subject, std::uint64_t epoch);

/// Returns a producer id that only this connection uses, and whose publishes the fence covers.
std::string producer_id(const v1::Fence& fence, FencedProducer kind);

}  // namespace segue::router::mqtt
