#include "cli/migration/migration_plan.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/checksum.h"
#include "common/definitions/mqtt_sessions.h"
#include "common/rules/queue_arguments.h"

namespace segue::cli {

namespace {

// The most unacknowledged messages of a queue. While following, the destination gets a backlog of
// up to two windows.
constexpr std::uint64_t kFollowWindow = 100;
constexpr std::uint64_t kMaxWindow = 1000;
// In the last step, the queues share this many unacknowledged messages, within the limits above.
constexpr std::uint64_t kSharedWindow = 20'000;
// By then, a shovel declares the exchange again before it uses it.
constexpr Duration kUnboundExchangeGrace = 2 * PrivateExchanges::kMaxIdleTime;

class Planner {
 public:
  Planner(const PlanSettings& settings, const BrokerView& source, const BrokerView& destination,
          const PlanMemory& memory)
      : settings_(settings), source_(source), destination_(destination), memory_(memory) {}

  MigrationPlan run(TimePoint now) && {
    if (!settings_.follows) plan_.obstacles = find_obstacles(source_);
    for (const auto& [name, vhost] : source_.topology.vhosts) plan_.routes[name];
    for (const auto& [key, queue] : source_.document.definitions.queues) add_queue(key, queue);
    add_collectors(now);
    std::erase_if(plan_.routes, [&](const auto& vhost) {
      return !destination_.topology.vhosts.contains(vhost.first);
    });
    if (settings_.follows && settings_.to_rabbitmq) delete_unbound_exchanges(now);
    return std::move(plan_);
  }

 private:
  void add_queue(const Definitions::Key& key, const v1::QueueDefinition& queue) {
    if (!source_.state(key).is_available) {
      plan_.obstacles[key] = "has no leader at the source";
      return;  // a count would be wrong, or would wait for the leader
    }
    const Definitions::Key target(key.first, merged_queue_name(key.second));
    if (!destination_.queues.contains(target)) {
      plan_.obstacles.try_emplace(key, "does not exist at the destination");
    } else if (!destination_.state(target).is_available) {
      plan_.obstacles[key] = "has no leader at the destination";
    }
    std::optional<ShovelRoute> route =
        is_stream(queue) ? stream_route(key) : queue_route(key, target);
    if (!route) return;
    route->takes_messages &= !plan_.obstacles.contains(key);
    plan_.routes[key.first].push_back(*std::move(route));
  }

  ShovelRoute route_to(const std::string& queue) const {
    const std::uint64_t share = kSharedWindow / (source_.document.definitions.queues.size() + 1);
    const std::uint64_t window =
        settings_.follows ? kFollowWindow : std::clamp(share, kFollowWindow, kMaxWindow);
    using enum AmqpTarget::Keeps;
    return {
        .queue = queue,
        .target = {"", merged_queue_name(queue), settings_.to_rabbitmq ? kRoutingKey : kRoute},
        .pulls = false,
        .consumer_tag = settings_.consumer_tag,
        .window = static_cast<std::uint16_t>(std::min(window, settings_.rate.value_or(window)))};
  }

  /// Returns true if the queue's whole backlog must follow. It must not while another run takes
  /// messages from the destination, or two runs would pass them back and forth.
  bool has_moved(const Definitions::Key& target) const {
    return is_selected_as_moved(settings_, source_settings_, target) &&
           destination_.state(target).migration_tags.empty();
  }

  ShovelRoute queue_route(const Definitions::Key& key, const Definitions::Key& target) const {
    const QueueState& source = source_.state(key);
    const v1::QueueDefinition from = source_settings_.queue(key);
    ShovelRoute route = route_to(key.second);
    route.pulls = from.auto_delete();
    // The shovel itself sees the source's consumers, and sooner than its statistics show them.
    const bool is_wanted = destination_.state(target).is_consumed() || has_moved(target);
    const bool is_polled = source.is_polled() || (source.may_be_polled && !has_moved(target));
    route.takes_messages = !settings_.follows || (is_wanted && !is_polled);
    const auto is_other_run = [&](const std::string& tag) { return tag != settings_.consumer_tag; };
    route.tolerated_consumers =
        static_cast<std::uint32_t>(std::ranges::count_if(source.migration_tags, is_other_run));
    route.counts_cancelled_consumer = is_quorum(from) && !settings_.to_rabbitmq;
    route.delivery_limit = redeliveries_of(from);
    // With a full window, no delivery can cross a cancellation and be discarded.
    if (route.counts_cancelled_consumer && route.delivery_limit <= 1) route.window = 1;
    route.limits = limits_of(target);
    if (!route.limits) return route;
    DestinationLimits& limits = *route.limits;
    if (limits.follows)
      route.window = std::clamp<std::uint64_t>(limits.messages / 2, 1, route.window);
    if (target != key) {
      // Both queues of an MQTT session fill one queue at once. The QoS 1 messages get room first.
      limits.messages -= std::min(limits.messages, source_.state(target).messages.value_or(0));
      if (limits.bytes != UINT64_MAX)
        limits.bytes -= std::min(limits.bytes, source_.state(target).bytes);
    }
    return route;
  }

  std::optional<DestinationLimits> limits_of(const Definitions::Key& target) const {
    const QueueState& state = destination_.state(target);
    const v1::QueueDefinition effective = destination_settings_.queue(target);
    const std::optional<std::int64_t> length = number_of(effective, kMaxLength);
    const std::optional<std::int64_t> bytes = number_of(effective, kMaxLengthBytes);
    const bool feeds_consumer = settings_.follows && !has_moved(target);
    // No other connection may count an exclusive queue.
    if (state.exclusive || (!feeds_consumer && !length && !bytes)) return std::nullopt;
    DestinationLimits limits{
        .messages = std::min<std::uint64_t>(length.value_or(UINT32_MAX), UINT32_MAX),
        .bytes = bytes ? static_cast<std::uint64_t>(*bytes) : UINT64_MAX,
        .used_messages = state.ready,
        .used_bytes = state.ready_bytes,
        .follows = settings_.follows,
        .needs_consumer = feeds_consumer && !state.is_polled()};
    if (settings_.follows) limits.messages = std::max<std::uint64_t>(limits.messages, 1);
    if (feeds_consumer) limits.messages = std::min(limits.messages, 2 * kFollowWindow);
    return limits;
  }

  std::optional<ShovelRoute> stream_route(const Definitions::Key& key) {
    const auto start = memory_.streams.find(key);
    if (start == memory_.streams.end()) {
      plan_.notes.push_back("another run is copying " + queue_label(key) +
                            ", so this one does not");
      return std::nullopt;
    }
    const Result<LastCopy>& last = start->second;
    if (!last) {
      const auto obstacle = plan_.obstacles.try_emplace(key, last.status().message()).first;
      plan_.notes.push_back(fmt::format("cannot copy {}: {}", queue_label(key), obstacle->second));
      return std::nullopt;
    }
    plan_.memory.streams.insert(*start);
    ShovelRoute route = route_to(key.second);
    route.offset = last->offset;
    route.copied_hash = last->hash;
    // Mark each copy with its origin, so that a run in the other direction does not copy it back.
    route.target.origin = rabbitmq_origin(settings_);
    route.skipped_origin = "segue";
    if (settings_.to_rabbitmq) {
      std::swap(route.target.origin, route.skipped_origin);
      route.stores_position = true;
      route.consumer_tag =
          fmt::format("{}{:016x}", kMigrationTagPrefix, xxh3_64(settings_.rabbitmq_name));
    }
    return route;
  }

  void add_collectors(TimePoint now) {
    CollectorPlan& collectors = plan_.at_source;
    if (settings_.follows) {
      collectors = plan_collectors(source_, destination_, memory_.collectors, now);
    } else {
      collectors.next = existing_mirrors(source_, destination_);
    }
    plan_.memory.collectors = collectors.next;
    plan_.notes.insert(plan_.notes.end(), collectors.notes.begin(), collectors.notes.end());
    // A placeholder needs no route of its own, because it is an ordinary queue of the source.
    for (const auto& [key, mirror] : collectors.next.mirrors) {
      ShovelRoute& route = plan_.routes[key.first].emplace_back(route_to(key.second));
      route.queue = mirror;
      route.target.mandatory = false;  // the events of a subscriber that has left are of no use
    }
  }

  void delete_unbound_exchanges(TimePoint now) {
    for (const auto& [exchange, queue] : destination_.private_exchanges) {
      if (!queue.empty()) continue;
      const auto known = memory_.unbound_since.find(exchange);
      const TimePoint since = known == memory_.unbound_since.end() ? now : known->second;
      if (now - since < kUnboundExchangeGrace) {
        plan_.memory.unbound_since[exchange] = since;
      } else {
        plan_.exchanges_to_delete.push_back(exchange);
      }
    }
  }

  const PlanSettings& settings_;
  const BrokerView& source_;
  const BrokerView& destination_;
  const PlanMemory& memory_;
  const EffectiveSettings source_settings_{source_};
  const EffectiveSettings destination_settings_{destination_};
  MigrationPlan plan_;
};

}  // namespace

bool is_selected_as_moved(const PlanSettings& settings, const EffectiveSettings& source,
                          const Definitions::Key& queue) {
  const std::vector<std::string>& patterns = settings.moved_patterns;
  if (!matches_any(patterns, queue.second)) return false;
  const v1::QueueDefinition effective = source.queue(queue);
  const bool may_delay =
      value_of(effective, kMessageTtl) && value_of(effective, kDeadLetterExchange);
  return !may_delay || std::ranges::count(patterns, queue.second) > 0;
}

std::string rabbitmq_origin(const PlanSettings& settings) {
  return "rabbitmq/" + settings.rabbitmq_name;
}

std::vector<Definitions::Key> streams_to_start(const BrokerView& source, const PlanMemory& memory) {
  std::vector<Definitions::Key> streams;
  for (const auto& [key, queue] : source.document.definitions.queues) {
    const QueueState& state = source.state(key);
    if (is_stream(queue) && state.is_available && state.migration_tags.empty() &&
        !memory.streams.contains(key))
      streams.push_back(key);
  }
  return streams;
}

MigrationPlan plan_migration(const PlanSettings& settings, const BrokerView& source,
                             const BrokerView& destination, const PlanMemory& memory,
                             TimePoint now) {
  return Planner(settings, source, destination, memory).run(now);
}

std::vector<Definitions::Key> unused_private_exchanges(const BrokerView& broker) {
  std::vector<Definitions::Key> unused;
  for (const auto& [exchange, name] : broker.private_exchanges) {
    const Definitions::Key key(exchange.first, name);
    const QueueState& state = broker.state(key);
    const auto selected = broker.document.definitions.queues.find(key);
    // A stream keeps its messages, although its count may not show them yet.
    const bool is_idle = selected != broker.document.definitions.queues.end() &&
                         !is_stream(selected->second) && state.is_available &&
                         state.messages == 0u && !state.is_consumed();
    if (name.empty() || is_idle) unused.push_back(exchange);
  }
  return unused;
}

}  // namespace segue::cli
