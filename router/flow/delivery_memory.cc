#include "router/flow/delivery_memory.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace segue::router {

namespace {

/// A grant covers further waiters up to this size. Then the next node has its turn.
constexpr std::uint64_t kMaxGrantBytes = 1 << 20;

Status missing_credit(std::uint64_t grant, std::uint64_t bytes) {
  return Status(
      Code::kFrameError,
      fmt::format("the node does not have {} bytes of credit from grant {}", bytes, grant));
}

}  // namespace

DeliveryMemory::DeliveryMemory(std::uint64_t budget, const LoopTime& time) : time_(time) {
  set_budget(budget);
}

void DeliveryMemory::set_budget(std::uint64_t bytes) {
  const BudgetShares shares{bytes};
  standing_pool_.set_capacity(shares.standing_credit_bytes());
  for (const SizeClass size_class : kSizeClasses)
    pools_[size_class].set_capacity(shares.delivery_bytes(size_class));
}

// ---- input from the nodes

void DeliveryMemory::expect_deliveries(Node& node, const std::string& vhost) {
  if (node.up) standing_.provide(node, vhost, 0);
}

Status DeliveryMemory::on_event(Node& node, const v1::ConsumerEvent& event) {
  if (event.has_demand()) return on_demand(node, event.demand());
  if (!event.has_returned_credit()) return Status::ok();
  const std::uint64_t grant = event.returned_credit().grant();
  const std::uint64_t bytes = event.returned_credit().bytes();
  const bool is_known = take_granted(node, grant, bytes).pool() != nullptr ||
                        standing_.take_returned(node, grant, bytes).pool() != nullptr;
  return is_known ? Status::ok() : missing_credit(grant, bytes);
}

Status DeliveryMemory::on_demand(Node& node, const v1::CreditDemand& request) {
  if (request.size_class() >= wait_queues_.size() || request.bytes() > UINT32_MAX)
    return Status(Code::kFrameError, "a demand for credit has an invalid size");
  WaitQueue& waiters = wait_queues_[request.size_class()];
  auto demand = std::ranges::find_if(waiters, [&](const Demand& earlier) {
    return earlier.node == &node && earlier.request.vhost() == request.vhost();
  });
  if (demand == waiters.end()) demand = waiters.insert(demand, {&node, {}, {}});
  demand->request = request;
  // A grant ends a demand, although the messages behind the first one go on waiting.
  const auto waited =
      std::chrono::milliseconds(std::min<std::uint64_t>(request.waited_ms(), UINT32_MAX));
  demand->since = time_.now - waited;
  has_new_demands_ = true;
  if (request.bytes() == 0) {
    waiters.erase(demand);
  } else {
    standing_.provide(node, request.vhost(), request.total_bytes());
  }
  return Status::ok();
}

Result<Reservation> DeliveryMemory::receive(const Node& node, const v1::NodeDelivery& delivery) {
  const std::uint64_t bytes = delivery.credit_bytes();
  if (bytes == 0) return Reservation();
  Reservation memory = standing_.take_spent(node, delivery.grant(), bytes);
  if (memory.pool() == nullptr) memory = take_granted(node, delivery.grant(), bytes);
  if (memory.pool() == nullptr) return missing_credit(delivery.grant(), bytes);
  return memory;
}

Reservation DeliveryMemory::take_granted(const Node& node, std::uint64_t id, std::uint64_t bytes) {
  const auto found = grants_.find(id);
  if (found == grants_.end()) return {};
  Grant& grant = found->second;
  if (grant.node != &node || bytes > grant.credit.bytes()) return {};
  Reservation taken = grant.credit.split(bytes);
  if (grant.credit.bytes() == 0) grants_.erase(found);
  return taken;
}

void DeliveryMemory::on_node_down(const Node& node) {
  standing_.on_node_down(node);
  std::erase_if(grants_, [&](const auto& grant) { return grant.second.node == &node; });
  for (WaitQueue& waiters : wait_queues_)
    waiters.remove_if([&](const Demand& one) { return one.node == &node; });
  has_new_demands_ = true;
}

// ---- granting

void DeliveryMemory::end_iteration() {
  if (!bodies_.empty()) bodies_.release_unused(time_.now);
  if (std::ranges::all_of(wait_queues_, [](const WaitQueue& waiters) { return waiters.empty(); }))
    return;
  bool has_changed = std::exchange(has_new_demands_, false);
  for (MemoryPool& pool : pools_) has_changed |= pool.take_released();
  if (!has_changed) return;
  MemoryPool& large_pool = pools_[kLargeMessage];
  const Served large = serve(wait_queues_[kLargeMessage], large_pool);
  for (const SizeClass size_class : {kSmallMessage, kMediumMessage}) {
    serve(wait_queues_[size_class], pools_[size_class]);
    // Smaller messages may use what large ones leave, but must not keep one waiting.
    if (large == Served::kAllWithinShare) serve(wait_queues_[size_class], large_pool);
  }
}

DeliveryMemory::Served DeliveryMemory::serve(WaitQueue& waiters, MemoryPool& pool) {
  while (!waiters.empty()) {
    const auto next = std::ranges::min_element(waiters, {}, [&](const Demand& demand) {
      return pool.reserved_by(demand.request.vhost());
    });
    const std::string& vhost = next->request.vhost();
    // No later demand overtakes this one. An empty pool takes a message of any size.
    if (pool.used() > 0 && !pool.fits(vhost, next->request.bytes()))
      return pool.is_within_share(vhost) ? Served::kPoolIsFull : Served::kAllWithinShare;
    const std::uint64_t bytes =
        std::max(next->request.bytes(),
                 std::min({next->request.total_bytes(), kMaxGrantBytes, pool.room_for(vhost)}));
    grants_.emplace(++last_grant_, Grant{next->node, pool.reserve(vhost, bytes)});
    v1::CreditGrant grant;
    grant.set_id(last_grant_);
    grant.set_vhost(vhost);
    grant.set_bytes(bytes);
    grant.mutable_demand()->set_number(next->request.number());
    grant.mutable_demand()->set_size_class(next->request.size_class());
    next->node->outbox.grant(std::move(grant));
    waiters.erase(next);
  }
  return Served::kAllWithinShare;
}

void DeliveryMemory::on_tick() {
  if (time_.now < next_review_) return;
  next_review_ = time_.now + std::chrono::seconds(1);
  standing_.review();
  standing_pool_.prune();
  for (MemoryPool& pool : pools_) pool.prune();
}

// ---- reports

bool DeliveryMemory::is_awaited(const MemoryPool* pool, std::string_view vhost) const {
  return std::ranges::any_of(kSizeClasses, [&](SizeClass size_class) {
    const auto waits_for_it = [&](const Demand& demand) {
      // A virtual host that has used up its share waits only for its own sessions.
      const std::string& waiter = demand.request.vhost();
      return time_.now >= demand.since + kMinWait &&
             (waiter == vhost || (pool != &standing_pool_ && pool->is_within_share(waiter)));
    };
    // Smaller messages also use the large ones' pool, and their virtual host's standing credit.
    const bool serves_it = pool == &pools_[size_class] ||
                           (size_class != kLargeMessage &&
                            (pool == &pools_[kLargeMessage] || pool == &standing_pool_));
    return serves_it && pool->reserved_by(vhost) > 0 &&
           std::ranges::any_of(wait_queues_[size_class], waits_for_it);
  });
}

bool DeliveryMemory::is_awaited(std::string_view vhost) const {
  return is_awaited(&standing_pool_, vhost) ||
         std::ranges::any_of(pools_,
                             [&](const MemoryPool& pool) { return is_awaited(&pool, vhost); });
}

Duration DeliveryMemory::longest_wait() const {
  Duration longest{};
  for (const WaitQueue& waiters : wait_queues_) {
    for (const Demand& demand : waiters) longest = std::max(longest, time_.now - demand.since);
  }
  return longest;
}

std::uint64_t DeliveryMemory::used_bytes() const {
  std::uint64_t bytes = standing_pool_.used() - standing_.bytes();
  for (const MemoryPool& pool : pools_) bytes += pool.used();
  return bytes;
}

}  // namespace segue::router
