#include "router/publish/retained_order.h"

namespace segue::router {

std::optional<ReceivedBatch> RetainedOrder::add(const Session& session, ReceivedBatch received,
                                                std::vector<bool> copies) {
  ++counts_[session.id()];
  Waiting& waiting =
      by_vhost_[session.identity().vhost].emplace_back(Waiting{session.id(), received});
  if (copies.empty()) return std::nullopt;
  waiting.rest.selected = copies;
  waiting.rest.selected.flip();
  received.selected = std::move(copies);
  waiting.copies = received.in_progress = std::make_shared<char>();
  return received;
}

std::vector<std::pair<SessionId, ReceivedBatch>> RetainedOrder::take_due() {
  std::vector<std::pair<SessionId, ReceivedBatch>> due;
  for (auto& [vhost, line] : by_vhost_) {
    for (; !line.empty(); line.pop_front()) {
      Waiting& first = line.front();
      if (!first.copies.expired() && time_.now < first.rest.time.now + kMaxWait) break;
      // The route must include the bindings that were made while the batch waited.
      first.rest.time = time_;
      due.emplace_back(first.session, std::move(first.rest));
      if (--counts_.at(first.session) == 0) counts_.erase(first.session);
    }
  }
  std::erase_if(by_vhost_, [](const auto& entry) { return entry.second.empty(); });
  return due;
}

}  // namespace segue::router
