#include "router/memory/request_pool.h"

#include <algorithm>

namespace segue::router {

namespace {

/// Returns true if only delivery credit limits the reply. Thousands of
/// reconnecting MQTT clients would otherwise use up the memory for everyone's requests.
bool is_left_to_the_node(const v1::Browse& browse, bool is_only_request) {
  constexpr std::uint64_t kSmallPageBytes = 64 << 10;
  const bool is_small = browse.max_bytes() > 0 && browse.max_bytes() <= kSmallPageBytes;
  return browse.keys_case() != v1::Browse::KEYS_NOT_SET && (is_only_request || is_small);
}

}  // namespace

RequestPool::Reservation RequestPool::reserve(SessionId session, const v1::Request& request) {
  constexpr std::uint64_t kBookkeepingBytes = 1 << 10;
  constexpr std::uint64_t kSmallBytes = 16 << 10;
  // Measuring uses reflection, so skip it for short requests.
  std::uint64_t bytes =
      kBookkeepingBytes + (request.ByteSizeLong() > 128 ? request.SpaceUsedLong() : 0);
  const auto found = reserved_.find(session);
  const std::uint64_t own = found == reserved_.end() ? 0 : found->second;
  if ((own > 0 || bytes > kSmallBytes) && own + total_ + bytes > limit_) return nullptr;
  // Browsing consumes nothing, so a client could ask for the same large reply any number of times.
  if (request.has_browse() && !is_left_to_the_node(request.browse(), own == 0))
    bytes += std::clamp<std::uint64_t>(request.browse().max_bytes(), 1 << 20, 8 << 20);
  // The router searches a page of headers for the job.
  if (request.has_cancel_job()) bytes += 1 << 20;
  // These pages wait in memory for the nodes, or come from them.
  if (request.has_list_vhosts() || request.has_list_segments()) bytes += 256 << 10;
  reserved_[session] += bytes;
  total_ += bytes;
  return Reservation(this, [this, session, bytes](void*) {
    total_ -= bytes;
    if ((reserved_[session] -= bytes) == 0) reserved_.erase(session);
  });
}

}  // namespace segue::router
