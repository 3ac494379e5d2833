#include "router/catalog/catalog_view.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/bytes.h"
#include "common/catalog/partitions.h"
#include "common/rules/catalog_checks.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

// Limits of the route cache: the number of entries, their total targets, and the key size in bytes.
constexpr std::size_t kMaxCachedTargets = 512 << 10;
constexpr std::size_t kMaxRoutes = 16 << 10;
constexpr std::size_t kMaxRouteKey = 512;

bool in_route_order(const Route::Target& a, const Route::Target& b) {
  return a.shard != b.shard ? a.shard < b.shard : a.queue < b.queue;
}

}  // namespace

void Route::count_shards() {
  shard_count = most_targets_per_shard = 0;
  std::uint32_t on_shard = 0;
  for (std::size_t i = 0; i < targets.size(); ++i) {
    if (i == 0 || targets[i].shard != targets[i - 1].shard) {
      ++shard_count;
      on_shard = 0;
    }
    most_targets_per_shard = std::max(most_targets_per_shard, ++on_shard);
  }
}

CatalogView::CatalogView(const LoopTime& time, Duration leader_timeout, std::size_t hash_ring_bytes)
    : time_(time), leader_timeout_(leader_timeout), compiled_(state_, hash_ring_bytes) {
  state_.add_listener(this);
}

CatalogView::~CatalogView() {
  state_.remove_listener(this);
}

void CatalogView::apply(const google::protobuf::RepeatedPtrField<v1::CatalogEntry>& entries) {
  for (const v1::CatalogEntry& entry : entries) {
    if (entry.index() <= state_.index().value) continue;
    applying_ = CatalogIndex(entry.index());
    routes_.clear();
    last_route_.reset();
    state_.apply(entry);
  }
  wake_waiters();
}

void CatalogView::replace(CatalogState snapshot) {
  routes_.clear();
  last_route_.reset();
  created_at_.clear();
  snapshot_index_ = policies_at_ = applying_ = snapshot.index();
  for (const v1::UserDefinition* user : snapshot.users().list("", snapshot.users().count())) {
    const v1::UserDefinition* known = state_.users().find(user->name());
    if (observer_ != nullptr && known != nullptr && known->password_hash() != user->password_hash())
      observer_->on_user_deleted(user->name());
  }
  state_.replace(std::move(snapshot));
  wake_waiters();
}

void CatalogView::on_change(const v1::CatalogChange& change) {
  switch (change.kind_case()) {
    case v1::CatalogChange::kQueueCreated:
      created_at_[QueueId(change.queue_created().id())] = applying_;
      count_queue(change.queue_created());
      if (observer_ != nullptr) observer_->on_queue_created(change.queue_created());
      break;
    case v1::CatalogChange::kQueueUpdated:
      created_at_[QueueId(change.queue_updated().id())] = applying_;
      if (observer_ != nullptr && is_partitioned(change.queue_updated()))
        observer_->on_partitions_changed(change.queue_updated());
      break;
    case v1::CatalogChange::kQueueDeleted:
      created_at_.erase(QueueId(change.queue_deleted()));
      if (const auto shard = shard_of_queue_.find(QueueId(change.queue_deleted()));
          shard != shard_of_queue_.end()) {
        --queues_by_shard_[shard->second];
        shard_of_queue_.erase(shard);
      }
      if (observer_ != nullptr) observer_->on_queue_deleted(QueueId(change.queue_deleted()));
      break;
    case v1::CatalogChange::kVhostSet:
      if (observer_ != nullptr && change.vhost_set().closing()) observer_->on_vhost_closed();
      break;
    case v1::CatalogChange::kNodeSet:
      if (observer_ != nullptr) observer_->on_members_changed();
      break;
    case v1::CatalogChange::kVhostDeleted:
      if (observer_ != nullptr) observer_->on_vhost_closed();
      break;
    case v1::CatalogChange::kUserDeleted:
      if (observer_ != nullptr) observer_->on_user_deleted(change.user_deleted());
      [[fallthrough]];
    case v1::CatalogChange::kUserSet:
    case v1::CatalogChange::kPermissionSet:
    case v1::CatalogChange::kPermissionDeleted:
      if (observer_ != nullptr) observer_->on_users_changed();
      break;
    case v1::CatalogChange::kPolicySet:
    case v1::CatalogChange::kPolicyDeleted:
      policies_at_ = applying_;
      break;
    default:
      break;
  }
}

void CatalogView::count_queue(const v1::QueueDefinition& queue) {
  if (queue.shard() >= kMaxShards) return;
  if (!shard_of_queue_.emplace(QueueId(queue.id()), queue.shard()).second) return;
  if (queues_by_shard_.size() <= queue.shard()) queues_by_shard_.resize(queue.shard() + 1);
  ++queues_by_shard_[queue.shard()];
}

void CatalogView::on_reset() {
  shard_of_queue_.clear();
  queues_by_shard_.clear();
  state_.each_queue([this](const v1::QueueDefinition& queue) { count_queue(queue); });
  if (observer_ != nullptr) observer_->on_catalog_replaced();
}

Status CatalogView::not_found(const Status& error) const {
  return complete_ ? error : maybe_missing(error.message());
}

Status CatalogView::maybe_missing(std::string text) {
  return Status(
      Code::kCatalogUnavailable,
      std::move(text) +
          " as far as this router knows, but its catalog may be incomplete: the catalog leader "
          "(see segue status) is unreachable, or its data directory was lost or is an old copy");
}

std::shared_ptr<const Route> CatalogView::cached_route(std::string_view vhost,
                                                       std::string_view exchange,
                                                       std::string_view routing_key) {
  route_key_.clear();
  if (vhost.size() + exchange.size() + routing_key.size() > kMaxRouteKey) return nullptr;
  append_le(route_key_, static_cast<std::uint16_t>(vhost.size()));
  append_le(route_key_, static_cast<std::uint16_t>(exchange.size()));
  route_key_.append(vhost).append(exchange).append(routing_key);
  const auto known = routes_.find(route_key_);
  return known != routes_.end() ? known->second : nullptr;
}

Step CatalogView::route(std::string_view vhost, std::string_view exchange,
                        const RoutedMessage& message, RouteWalk& walk, RoutingBudget& budget,
                        std::shared_ptr<const Route>& found) {
  // The result of a resumed walk may predate a catalog change, so it must not be cached.
  bool cacheable = message.key_count() == 1 && !walk.unfinished() && !message.has_dotted_topic() &&
                   !message.direct;
  found = cacheable ? cached_route(vhost, exchange, message.routing_key) : nullptr;
  if (found != nullptr) return Step::kDone;
  const std::shared_ptr<const Route> previous = last_route_;
  if (const auto definition = entry_exchange(vhost, exchange)) {
    if (compiled_.match(**definition, message, walk, budget) == Step::kRetryLater)
      return Step::kRetryLater;
    cacheable &= walk.by_key_alone();
    found = route_to(walk.destinations());
  } else {
    walk.abandon();
    auto refusal = std::make_shared<Route>();
    refusal->status = definition.status();
    found = std::move(refusal);
  }
  if (!cacheable || route_key_.empty()) return Step::kDone;
  if (routes_.size() >= kMaxRoutes || cached_targets_ > kMaxCachedTargets) routes_.clear();
  if (routes_.empty()) cached_targets_ = 0;
  if (found != previous) cached_targets_ += found->targets.size();
  routes_[route_key_] = found;
  return Step::kDone;
}

Result<const v1::ExchangeDefinition*> CatalogView::entry_exchange(std::string_view vhost,
                                                                  std::string_view name) const {
  const v1::ExchangeDefinition* exchange = state_.find_exchange(vhost, name);
  if (exchange == nullptr) return no_such_object("exchange", name);
  if (!exchange->internal()) return exchange;
  const std::string object = "exchange " + quoted_name(name);
  return with_cause(Status(Code::kAccessRefused,
                           object + " is internal: it accepts messages only from other exchanges"),
                    Cause::INTERNAL_EXCHANGE, {object});
}

std::shared_ptr<const Route> CatalogView::route_to(const std::vector<Destination>& destinations) {
  // Many routing keys may lead to the same queues, for example through a fanout exchange.
  if (last_route_ != nullptr && destinations == last_destinations_) return last_route_;
  auto route = std::make_shared<Route>();
  std::vector<Route::Target>& targets = route->targets;
  targets.reserve(destinations.size());
  for (const auto& [queue, delayed, is_best_effort, is_also_delayed] : destinations) {
    const v1::QueueDefinition* found = state_.find_queue(queue);
    if (found == nullptr) continue;
    targets.push_back({queue, ShardId(static_cast<std::uint16_t>(found->shard())), delayed,
                       is_best_effort, is_also_delayed});
    route->required_index = std::max(route->required_index, required_index_for(queue));
    if (is_partitioned(*found)) ++route->partitioned_targets;
  }
  std::ranges::sort(targets, in_route_order);
  route->count_shards();
  last_destinations_ = destinations;
  last_route_ = route;
  return route;
}

CatalogIndex CatalogView::required_index_for(QueueId queue) const {
  const auto created = created_at_.find(queue);
  const CatalogIndex queue_at = created == created_at_.end() ? snapshot_index_ : created->second;
  // The queue's node must have applied two catalog changes: the queue's creation and the latest
  // policy change. Without the policy change, it could use outdated queue settings.
  return std::max(queue_at, policies_at_);
}

std::string CatalogView::queue_name(QueueId queue) const {
  const v1::QueueDefinition* definition = state_.find_queue(queue);
  return definition != nullptr ? definition->name() : fmt::format("queue {}", queue.value);
}

void CatalogView::when_reached(CatalogIndex index, TimePoint deadline,
                               std::function<void(bool)> callback, SessionId owner) {
  if (!leader_deadline_) leader_deadline_ = time_.now + leader_timeout_;
  if (index <= state_.index() && leader_wait_over()) {
    callback(true);
    return;
  }
  waiters_.emplace(index, Waiter{deadline, std::move(callback), owner});
}

void CatalogView::cancel_waits(SessionId owner) {
  std::erase_if(waiters_, [&](const auto& waiter) { return waiter.second.owner == owner; });
}

bool CatalogView::leader_wait_over() const {
  return complete_ || (leader_deadline_ && time_.now >= *leader_deadline_);
}

void CatalogView::set_complete() {
  if (!std::exchange(complete_, true) && observer_ != nullptr) {
    observer_->on_members_changed();
    observer_->on_users_changed();
  }
  wake_waiters();
}

void CatalogView::set_incomplete() {
  complete_ = false;
  leader_deadline_ = time_.now;
  wake_waiters();
}

void CatalogView::wake_waiters() {
  while (leader_wait_over() && !waiters_.empty() && waiters_.begin()->first <= state_.index()) {
    const auto callback = std::move(waiters_.begin()->second.callback);
    waiters_.erase(waiters_.begin());
    callback(true);
  }
}

void CatalogView::on_tick() {
  wake_waiters();
  std::vector<std::function<void(bool)>> expired;
  for (auto waiter = waiters_.begin(); waiter != waiters_.end();) {
    if (waiter->second.deadline <= time_.now) {
      expired.push_back(std::move(waiter->second.callback));
      waiter = waiters_.erase(waiter);
    } else {
      ++waiter;
    }
  }
  for (const auto& callback : expired) callback(false);
}

}  // namespace segue::router
