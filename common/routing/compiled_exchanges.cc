#include "common/routing/compiled_exchanges.h"

#include <algorithm>
#include <utility>

#include "common/names/mqtt_names.h"
#include "common/names/reply_queue.h"

namespace segue {

namespace {

// The work of a lookup in the catalog, and of handling one target of a matching binding.
constexpr std::uint64_t kLookupWork = 50;
constexpr std::uint64_t kTargetWork = 20;

bool is_qos0_subscription(const v1::BindingDefinition& binding) {
  if (!binding.to_exchange().empty() || !is_mqtt_session_queue(binding.queue())) return false;
  const auto options = binding.arguments().find(kMqttOptionsArgument);
  if (options == binding.arguments().end()) return false;
  const FieldValues& fields = options->second.table_value().fields();
  const auto qos = fields.find("qos");
  return qos != fields.end() && qos->second.int_value() == 0;
}

}  // namespace

// ---- walks

void RouteWalk::restart(std::uint64_t generation) {
  generation_ = generation;
  visits_.clear();
  seen_.clear();
  hops_.clear();
  destinations_.clear();
  current_ = step_ = alternates_begin_ = alternates_end_ = distinct_ = 0;
  matched_ = false;
  by_key_alone_ = true;
}

void RouteWalk::visit(ExchangeNumber exchange, bool delayed) {
  if (exchange == visits_.front().first) return;
  if (seen_.emplace(exchange, delayed).second) visits_.emplace_back(exchange, delayed);
}

void RouteWalk::remove_duplicates() {
  // A path without a delay sorts first, and so takes precedence.
  std::sort(destinations_.begin(), destinations_.end());
  distinct_ = 0;
  for (const Destination& next : destinations_) {
    if (distinct_ > 0 && destinations_[distinct_ - 1].queue == next.queue) {
      Destination& first = destinations_[distinct_ - 1];
      first.is_best_effort &= next.is_best_effort;
      first.is_also_delayed |= next.is_also_delayed || next.delayed != first.delayed;
    } else {
      destinations_[distinct_++] = next;
    }
  }
  destinations_.resize(distinct_);
}

CompiledExchanges::CompiledExchanges(const CatalogState& state, std::size_t max_cache_bytes)
    : state_(state), max_cache_bytes_(max_cache_bytes) {
  state_.add_listener(this);
}

CompiledExchanges::~CompiledExchanges() {
  state_.remove_listener(this);
}

Step CompiledExchanges::match(const v1::ExchangeDefinition& exchange, const RoutedMessage& message,
                              RouteWalk& walk, RoutingBudget& budget) {
  if (exchange.name().empty()) {
    // The default exchange routes to the queues that the keys name.
    walk.restart(generation_);
    budget.spend(kLookupWork * message.key_count());
    for (std::size_t i = 0; i < message.key_count(); ++i) {
      const auto* queue = state_.find_queue(exchange.vhost(), addressed_queue(message.key(i)));
      if (queue != nullptr && (message.direct || !is_internal_queue(queue->name())))
        walk.destinations_.push_back({QueueId(queue->id())});
    }
  } else if (walk.generation_ != generation_) {
    walk.restart(generation_);
    walk.visits_.emplace_back(number_of({exchange.vhost(), exchange.name()}), false);
  }
  while (walk.current_ < walk.visits_.size() ||
         (walk.destinations_.empty() && walk.alternates_begin_ < walk.visits_.size())) {
    if (budget.exhausted()) return Step::kRetryLater;
    if (walk.alternates_begin_ < walk.alternates_end_) {
      visit_alternate(walk.visits_[walk.alternates_begin_++], walk, budget);
    } else if (walk.current_ < walk.visits_.size()) {
      step(message, walk, budget);
    } else {
      // No queue has matched, so try the alternate exchanges of all exchanges visited so far.
      // Trying them together makes the result independent of the visiting order.
      walk.alternates_end_ = walk.visits_.size();
    }
  }
  walk.remove_duplicates();
  walk.generation_ = 0;
  return Step::kDone;
}

void CompiledExchanges::step(const RoutedMessage& message, RouteWalk& walk, RoutingBudget& budget) {
  budget.spend(kLookupWork);
  const ExchangeNumber number = walk.visits_[walk.current_].first;
  Exchange* const exchange = find(number);
  if (exchange != nullptr && compile(number, *exchange, budget) == Step::kRetryLater) return;
  ExchangeRouter* const router = exchange == nullptr ? nullptr : exchange->router.get();
  const std::size_t steps = router == nullptr ? 0 : router->step_count(message);
  if (router != nullptr) {
    walk.visits_[walk.current_].second |= exchange->delays;
    walk.by_key_alone_ &= !router->uses_properties();
  }
  const RouteWalk::Visit visit = walk.visits_[walk.current_];
  if (walk.step_ < steps) {
    targets_.clear();
    budget.spend(router->match_step(message, walk.step_++, targets_));
    budget.spend(kTargetWork * targets_.size());
    walk.matched_ |= !targets_.empty();
    if (walk.max_hops_ > 0) record_hops(*exchange, walk);
    for (const RouteTarget target : targets_) {
      if (target.is_queue()) {
        walk.destinations_.push_back({target.queue(), visit.second, target.is_best_effort()});
      } else {
        walk.visit(target.exchange(), visit.second);
      }
    }
    if (router->cache_bytes() != exchange->cache_bytes) {
      set_cache_bytes(number, *exchange, router->cache_bytes());
      limit_caches(number);
    }
  }
  if (walk.step_ >= steps) {
    if (!std::exchange(walk.matched_, false)) visit_alternate(visit, walk, budget);
    walk.step_ = 0;
    ++walk.current_;
  }
  // Many keys and exchanges can lead to the same queues.
  if (walk.current_ < walk.visits_.size() && walk.destinations_.size() > 2 * walk.distinct_) {
    walk.remove_duplicates();
  }
}

void CompiledExchanges::record_hops(const Exchange& exchange, RouteWalk& walk) {
  for (const RouteTarget target : targets_) {
    if (walk.hops_.size() == walk.max_hops_) return;
    if (target.is_queue()) {
      walk.hops_.push_back({exchange.key.second, target.queue(), ""});
    } else if (const Exchange* next = find(target.exchange())) {
      walk.hops_.push_back({exchange.key.second, {}, next->key.second});
    }
  }
}

void CompiledExchanges::visit_alternate(RouteWalk::Visit from, RouteWalk& walk,
                                        RoutingBudget& budget) {
  budget.spend(kLookupWork);
  Exchange* const exchange = find(from.first);
  if (exchange == nullptr) return;
  const auto& [vhost, name] = exchange->key;
  const Policies& policies = state_.policies();
  if (!exchange->own_alternate && exchange->policies_at != policies.generation()) {
    const std::uint64_t checked_at = std::exchange(exchange->policies_at, policies.generation());
    const std::uint64_t changed_at = policies.generation(vhost);
    if (changed_at == 0 || changed_at > checked_at) {
      const Policies::Alternate alternate = policies.alternate_of(vhost, name);
      budget.spend(static_cast<std::uint64_t>(alternate.work));
      exchange->alternate = alternate.exchange;
    }
  }
  if (!exchange->alternate.empty() && walk.hops_.size() < walk.max_hops_)
    walk.hops_.push_back({name, {}, exchange->alternate, true});
  // An alternate exchange that is named but not declared is ignored.
  if (!exchange->alternate.empty() && state_.find_exchange(vhost, exchange->alternate) != nullptr) {
    walk.visit(number_of({vhost, exchange->alternate}), from.second);
  }
}

// ---- routing tables

ExchangeNumber CompiledExchanges::number_of(const Key& key) {
  const auto [known, added] = numbers_.try_emplace(key);
  if (added) {
    known->second = ExchangeNumber(++last_number_);
    exchanges_[known->second].key = key;
  }
  return known->second;
}

CompiledExchanges::Exchange* CompiledExchanges::find(ExchangeNumber number) {
  const auto found = exchanges_.find(number);
  return found == exchanges_.end() ? nullptr : &found->second;
}

Step CompiledExchanges::compile(ExchangeNumber number, Exchange& exchange, RoutingBudget& budget) {
  if (!std::exchange(exchange.opened, true)) open(exchange);
  while (!exchange.uncompiled.empty() && !budget.exhausted()) {
    budget.spend(kLookupWork);
    if (const v1::BindingDefinition* binding = state_.find_binding(exchange.uncompiled.back())) {
      budget.spend(4 * (kLookupWork + binding->ByteSizeLong()));
      bind(number, exchange, *binding);
    }
    exchange.uncompiled.pop_back();
    if (exchange.uncompiled.empty()) exchange.uncompiled.shrink_to_fit();
  }
  return exchange.uncompiled.empty() ? Step::kDone : Step::kRetryLater;
}

void CompiledExchanges::open(Exchange& exchange) {
  const auto& [vhost, name] = exchange.key;
  const v1::ExchangeDefinition* const definition = state_.find_exchange(vhost, name);
  if (definition == nullptr) return;
  exchange.delays = definition->type() == kDelayedExchangeType;
  const auto alternate = definition->arguments().find(std::string(kAlternateExchange));
  exchange.own_alternate = alternate != definition->arguments().end();
  exchange.alternate = exchange.own_alternate ? alternate->second.string_value() : "";
  exchange.policies_at = 0;
  auto created = make_exchange_router(definition->type(), definition->arguments());
  // An exchange of an unknown type, declared by a newer Segue version, gets no routing table and
  // matches nothing.
  if (!created) return;
  exchange.router = std::move(*created);
  const std::set<std::uint64_t>& bindings = state_.bindings_from(vhost, name);
  exchange.uncompiled.assign(bindings.begin(), bindings.end());
}

void CompiledExchanges::bind(ExchangeNumber number, Exchange& exchange,
                             const v1::BindingDefinition& binding) {
  if (exchange.router == nullptr) return;
  const bool to_queue = binding.to_exchange().empty();
  const v1::QueueDefinition* queue = nullptr;
  if (to_queue && (queue = state_.find_queue(binding.vhost(), binding.queue())) == nullptr) return;
  RouteTarget target = to_queue ? RouteTarget(QueueId(queue->id()))
                                : RouteTarget(number_of({binding.vhost(), binding.to_exchange()}));
  if (is_qos0_subscription(binding)) target.set_best_effort();
  const Status bound = exchange.router->bind({BindingNumber(binding.number()), target,
                                              to_queue ? binding.queue() : binding.to_exchange(),
                                              binding.routing_key(), binding.arguments()});
  if (bound.is_ok()) exchange_of_binding_[binding.number()] = number;
}

void CompiledExchanges::forget(const Key& key, bool deleted) {
  const auto known = numbers_.find(key);
  if (known == numbers_.end()) return;
  const ExchangeNumber number = known->second;
  Exchange& exchange = exchanges_.at(number);
  // The catalog normally deletes the bindings first, which makes this scan unnecessary.
  if (exchange.router != nullptr && exchange.router->binding_count() > 0) {
    std::erase_if(exchange_of_binding_,
                  [&](const auto& binding) { return binding.second == number; });
  }
  set_cache_bytes(number, exchange, 0);
  exchange = {};
  exchange.key = key;
  if (!deleted) return;
  exchanges_.erase(number);
  numbers_.erase(known);
}

void CompiledExchanges::set_cache_bytes(ExchangeNumber number, Exchange& exchange,
                                        std::size_t bytes) {
  caches_.erase({exchange.cache_bytes, number});
  cache_bytes_ = cache_bytes_ - std::exchange(exchange.cache_bytes, bytes) + bytes;
  if (bytes > 0) caches_.emplace(bytes, number);
}

void CompiledExchanges::limit_caches(ExchangeNumber kept) {
  while (cache_bytes_ > max_cache_bytes_ && caches_.size() > 1) {
    auto largest = caches_.rbegin();
    if (largest->second == kept) ++largest;
    const ExchangeNumber number = largest->second;
    Exchange& exchange = exchanges_.at(number);
    exchange.router->drop_cache();
    set_cache_bytes(number, exchange, 0);
  }
}

void CompiledExchanges::on_change(const v1::CatalogChange& change) {
  switch (change.kind_case()) {
    case v1::CatalogChange::kExchangeCreated:
      forget({change.exchange_created().vhost(), change.exchange_created().name()}, false);
      break;
    case v1::CatalogChange::kExchangeDeleted:
      forget({change.exchange_deleted().vhost(), change.exchange_deleted().name()}, true);
      break;
    case v1::CatalogChange::kBindingCreated: {
      const v1::BindingDefinition& binding = change.binding_created();
      const auto known = numbers_.find({binding.vhost(), binding.exchange()});
      if (known != numbers_.end()) bind(known->second, exchanges_.at(known->second), binding);
      break;
    }
    case v1::CatalogChange::kBindingDeleted:
      if (const auto known = exchange_of_binding_.extract(change.binding_deleted())) {
        exchanges_.at(known.mapped()).router->unbind(BindingNumber(known.key()));
      }
      break;
    case v1::CatalogChange::kVhostDeleted: {
      // Deleting a virtual host produces no kExchangeDeleted change for its built-in amq.*
      // exchanges, so discard their routing tables here.
      const std::string& vhost = change.vhost_deleted();
      std::vector<Key> keys;
      for (auto at = numbers_.lower_bound({vhost, ""});
           at != numbers_.end() && at->first.first == vhost; ++at) {
        keys.push_back(at->first);
      }
      for (const Key& key : keys) forget(key, true);
      break;
    }
    default:
      break;
  }
}

void CompiledExchanges::on_reset() {
  ++generation_;
  exchange_of_binding_.clear();
  numbers_.clear();
  exchanges_.clear();
  caches_.clear();
  cache_bytes_ = 0;
}

}  // namespace segue
