#include "node/queues/messages/deferred_messages.h"

#include <utility>

#include "common/base/check.h"

namespace segue::node {

std::optional<NumberRange> DeferredMessages::first_unchecked() const {
  if (unchecked_.empty()) return std::nullopt;
  const NumberRange span = unchecked_.front();
  NumberRange deferred;
  const bool found = messages_.find_from(span.first, &deferred);
  SEGUE_CHECK(found && deferred.first <= span.first);
  return NumberRange{span.first, std::min(span.last, deferred.last)};
}

void DeferredMessages::await(std::shared_ptr<const AwaitedKeys> keys) {
  awaited_ = std::move(keys);
  for (auto at = spans_.begin(); at != spans_.end();) {
    const bool is_released = !awaited_ || !awaited_->contains(at->first);
    if (is_released) unchecked_.add(at->second);
    at = is_released ? spans_.erase(at) : std::next(at);
  }
  trim_unchecked();
}

void DeferredMessages::add(std::uint64_t sequence, std::uint32_t hash) {
  const NumberRange message{sequence, sequence};
  messages_.add(message);
  NumberRange& span = spans_.try_emplace(hash, message).first->second;
  span = {std::min(span.first, sequence), std::max(span.last, sequence)};
  unchecked_.remove(message);
  trim_unchecked();
}

void DeferredMessages::add_unchecked(NumberRange range) {
  messages_.add(range);
  unchecked_.add(range);
}

void DeferredMessages::remove(NumberRange range) {
  if (messages_.empty()) return;
  messages_.remove(range);
  trim_unchecked();
}

std::optional<NumberRange> DeferredMessages::extract(NumberRange range) {
  NumberRange found;
  if (!messages_.find_from(range.first, &found) || found.first > range.last) return std::nullopt;
  found = {std::max(found.first, range.first), std::min(found.last, range.last)};
  remove(found);
  return found;
}

void DeferredMessages::trim_unchecked() {
  while (!unchecked_.empty()) {
    NumberRange deferred;
    if (!messages_.find_from(unchecked_.front().first, &deferred)) return unchecked_.clear();
    if (deferred.first <= unchecked_.front().first) return;
    unchecked_.remove_below(deferred.first);
  }
}

}  // namespace segue::node
