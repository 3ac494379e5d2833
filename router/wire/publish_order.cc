#include "router/wire/publish_order.h"

#include <algorithm>

#include "router/wire/wire_context.h"

namespace segue::router {

std::optional<OperationScope> scope_of(const v1::Request& request) {
  using Scope = OperationScope;
  switch (request.operation_case()) {
    case v1::Request::kGet:
      return Scope{.queue = request.get().queue()};
    case v1::Request::kConsume:
      return Scope{.queue = request.consume().queue()};
    case v1::Request::kQueueDeclare:
      return Scope{.queue = request.queue_declare().name()};
    case v1::Request::kQueuePurge:
      return Scope{.queue = request.queue_purge().name()};
    case v1::Request::kQueueDelete:
      return Scope{.queue = request.queue_delete().name(), .may_unbind = true};
    case v1::Request::kExchangeDeclare:
      return Scope{.exchange = request.exchange_declare().name()};
    case v1::Request::kExchangeDelete:
      return Scope{.exchange = request.exchange_delete().name(), .may_unbind = true};
    case v1::Request::kBind:
      return Scope{.exchange = request.bind().exchange()};
    case v1::Request::kUnbind:
      return Scope{.exchange = request.unbind().exchange(), .may_unbind = true};
    default:
      return std::nullopt;
  }
}

bool PublishOrder::must_wait(std::optional<ChannelNumber> channel,
                             const std::optional<OperationScope>& scope) {
  constexpr Duration kAskAgainInterval = std::chrono::seconds(1);
  if (scope && may_overtake(channel, *scope)) return false;
  ask_again_at_ = std::min(ask_again_at_, services_.time.now + kAskAgainInterval);
  return true;
}

bool PublishOrder::may_overtake(std::optional<ChannelNumber> channel, const OperationScope& scope) {
  PublishBatches& batches = context_.batches;
  batches.flush();
  const Session* const session = context_.link.session();
  // The session core does not know the publishes that wait for credit.
  if (session == nullptr || batches.stalled() || !session->ledger()->is_waiting(services_.time.now))
    return false;
  const auto is_earlier = [&](std::uint64_t seq) {
    return !channel || batches.belongs_to(*channel, seq);
  };
  RoutingBudget budget;
  const bool depends = services_.core.dependence().exists(*session, scope, is_earlier, budget);
  context_.spend(budget.spent());
  if (!depends) overtaken_end_ = session->ledger()->admitted_end();
  return !depends;
}

bool PublishOrder::has_overtaken() const {
  return context_.batches.has_unanswered_before(overtaken_end_);
}

}  // namespace segue::router
