#include "router/protocols/mqtt/session/fence.h"

#include <fmt/format.h>

#include "common/crypto/digest.h"

namespace segue::router::mqtt {

v1::Fence make_fence(const FenceSubject& subject, std::uint64_t epoch) {
  // The digests are cryptographic, or a client could choose an id that displaces another client.
  std::string key(kFencePrefix);
  key += digest(fmt::format("{}{}{}", subject.vhost, '\0', subject.client_id), kClientDigestBytes);
  key += digest(subject.user, kUserDigestBytes);
  key += static_cast<char>(subject.scope);
  v1::Fence fence;
  fence.set_key(std::move(key));
  fence.set_epoch(epoch);
  return fence;
}

std::string producer_id(const v1::Fence& fence, FencedProducer kind) {
  return fmt::format("{}{}{:x}", fence.key(), static_cast<char>(kind), fence.epoch());
}

}  // namespace segue::router::mqtt
