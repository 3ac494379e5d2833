#include "node/dead_letter/dead_letter_router.h"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>

#include <utility>

namespace segue::node {

namespace {

/// How long a partly routed letter may hold up its virtual host if its queue does not continue.
constexpr Duration kAbandonedWalkTime = std::chrono::seconds(1);

std::string comparable_bytes(const v1::MessageHeader& header) {
  std::string bytes;
  {
    google::protobuf::io::StringOutputStream stream(&bytes);
    google::protobuf::io::CodedOutputStream coded(&stream);
    coded.SetSerializationDeterministic(true);
    header.SerializeToCodedStream(&coded);
  }
  return bytes;
}

}  // namespace

bool DeadLetterRouter::may_route(std::string_view vhost, QueueId source) const {
  if (budget_.exhausted()) return false;
  const auto found = vhosts_.find(vhost);
  if (found == vhosts_.end()) return true;
  const Vhost& state = found->second;
  if (state.had_turn) return false;
  return state.walk.unfinished() ? state.source == source
                                 : !state.sources_with_turn.contains(source);
}

bool DeadLetterRouter::route(std::string_view vhost, QueueId source,
                             const v1::MessageHeader& header,
                             std::vector<DeadLetterTarget>& targets) {
  targets.clear();
  auto found = vhosts_.find(vhost);
  if (found == vhosts_.end()) found = vhosts_.try_emplace(std::string(vhost)).first;
  Vhost& state = found->second;
  const v1::ExchangeDefinition* exchange = catalog_.find_exchange(vhost, header.exchange());
  if (state.walk.unfinished() &&
      (exchange == nullptr || state.header != comparable_bytes(header))) {
    state.walk.abandon();
  }
  const bool finished = exchange == nullptr ||
                        exchanges_.match(*exchange, RoutedMessage::of(header), state.walk, budget_);
  // This also covers the caller, which has parsed the header and will serialize it.
  budget_.spend(RoutingBudget::header_work(header.ByteSizeLong()));
  if (budget_.exhausted()) {
    state.had_turn = true;
    state.sources_with_turn.insert(source);
  }
  if (!finished) {
    state.source = source;
    state.header = comparable_bytes(header);
    state.suspended_at = now_;
  }
  if (!finished || exchange == nullptr) return finished;
  for (const auto& [id, delayed] : state.walk.destinations()) {
    const v1::QueueDefinition* queue = catalog_.find_queue(id);
    if (queue == nullptr) continue;
    targets.push_back(
        {id, ShardId(static_cast<std::uint16_t>(queue->shard())), queue->name(), delayed});
  }
  return true;
}

void DeadLetterRouter::begin_iteration(TimePoint now) {
  now_ = now;
  const bool everyone_was_served = !budget_.exhausted();
  budget_.refill();
  if (!everyone_was_served) return;
  for (auto at = vhosts_.begin(); at != vhosts_.end();) {
    Vhost& state = at->second;
    const bool waits = std::exchange(state.had_turn, false);
    if (waits) state.suspended_at = now;
    const bool continues = state.walk.unfinished() && now < state.suspended_at + kAbandonedWalkTime;
    at = waits || continues ? std::next(at) : vhosts_.erase(at);
  }
}

}  // namespace segue::node
