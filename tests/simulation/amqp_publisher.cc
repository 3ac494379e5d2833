#include "tests/simulation/amqp_publisher.h"

#include <algorithm>

namespace segue::simulation {

void AmqpPublisher::on_open() {
  if (plan_.window > 0) send(MethodId::kConfirmSelect, {false});
}

Duration AmqpPublisher::act() {
  while (published_ < plan_.count && (plan_.window == 0 || unconfirmed_.size() < plan_.window)) {
    if (world_.now() < next_publish_) return next_publish_ - world_.now();
    // The connection wakes a client whose write has blocked.
    if (is_backed_up()) break;
    publish();
    next_publish_ = world_.now() + plan_.interval;
  }
  return 1h;
}

void AmqpPublisher::publish() {
  // Each order of magnitude is about equally likely.
  const std::size_t spread = std::max(plan_.max_bytes, plan_.bytes) - plan_.bytes;
  const std::size_t bytes = plan_.bytes + world_.below((spread >> world_.below(10)) + 1);
  last_ = ledger_.add(id(), plan_.queue.name, bytes);
  world_.trace(id(), "published " + ledger_.describe(last_));
  send(MethodId::kBasicPublish, {0, "", plan_.queue.name, false, false});
  send_content(ledger_.body_of(last_), /*is_persistent=*/true);
  ++published_;
  if (plan_.window > 0) unconfirmed_[published_] = last_;
  if (plan_.window == 0 && !plan_.is_expendable) ledger_.require(last_);
  if (plan_.deadline > 0ns) ledger_.set_deadline(last_, plan_.deadline, plan_.failure);
}

void AmqpPublisher::on_method(const Method& method) {
  if (method.id() != MethodId::kBasicAck && method.id() != MethodId::kBasicNack) return;
  const std::uint64_t tag = method.number("delivery-tag");
  const auto first = method.flag("multiple") ? unconfirmed_.begin() : unconfirmed_.lower_bound(tag);
  const auto end = unconfirmed_.upper_bound(tag);
  for (auto answered = first; answered != end; ++answered) {
    if (method.id() == MethodId::kBasicAck) {
      ledger_.require(answered->second);
    } else if (!plan_.is_expendable) {
      world_.fail("refused without cause: " + ledger_.describe(answered->second));
    }
  }
  unconfirmed_.erase(first, end);
}

}  // namespace segue::simulation
