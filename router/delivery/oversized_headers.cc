#include "router/delivery/oversized_headers.h"

#include <algorithm>
#include <chrono>

namespace segue::router {

namespace {

constexpr std::size_t kMaxOversizedQueues = 100;
constexpr Duration kBetweenOversizeWarnings = std::chrono::minutes(1);

}  // namespace

void OversizedHeaders::add(const Delivery& delivery) {
  Entry& entry = latest_[{std::string(delivery.vhost), std::string(delivery.queue)}];
  entry.delivered_at = time_.now;
  entry.header.set_routing_key(std::string(delivery.routing_key));
  entry.header.set_message_id(std::string(delivery.message_id));
  entry.header.set_needed_frame_bytes(delivery.needed_frame_bytes);
  entry.header.set_frame_bytes(delivery.frame_bytes);
  if (time_.now >= entry.next_warning_at) {
    entry.next_warning_at = time_.now + kBetweenOversizeWarnings;
    log_.warn("amqp_header_exceeds_frame_max",
              {{"vhost", delivery.vhost},
               {"queue", delivery.queue},
               {"routing_key", delivery.routing_key},
               {"message_id", delivery.message_id},
               {"needed_frame_max", delivery.needed_frame_bytes},
               {"frame_max", delivery.frame_bytes},
               {"advice", "if the client disconnects, raise its frame_max or remove the message"}});
  }
  if (latest_.size() <= kMaxOversizedQueues) return;
  latest_.erase(std::min_element(latest_.begin(), latest_.end(), [](const auto& a, const auto& b) {
    return a.second.delivered_at < b.second.delivered_at;
  }));
}

void OversizedHeaders::describe(const std::string& vhost, const std::string& queue,
                                v1::ListConsumersOk& page) const {
  const auto found = latest_.find({vhost, queue});
  if (found == latest_.end()) return;
  v1::OversizedHeader& header = *page.mutable_oversized_header() = found->second.header;
  header.set_age_ms(static_cast<std::uint64_t>((time_.now - found->second.delivered_at) /
                                               std::chrono::milliseconds(1)));
}

}  // namespace segue::router
