#include "cli/migration/mirrors.h"

#include <fmt/format.h>

#include "cli/migration/topology.h"
#include "common/base/checksum.h"
#include "common/names/mqtt_names.h"
#include "common/rules/queue_arguments.h"

namespace segue::cli {

namespace {

constexpr std::uint64_t kMirrorMessages = 100'000;
constexpr std::uint64_t kMirrorBytes = 256 << 20;
constexpr std::uint64_t kMirrorExpiryMs = 30 * 60 * 1000;
// A placeholder outlasts the destination's queue by this time, in which a worker can reconnect.
constexpr Duration kPlaceholderGrace = std::chrono::seconds(10);

std::string mirror_name(const std::string& queue) {
  const bool fits = kMirrorPrefix.size() + queue.size() <= UINT8_MAX;
  return std::string(kMirrorPrefix) + (fits ? queue : fmt::format("{:016x}", xxh3_64(queue)));
}

v1::QueueDefinition mirror_definition(const Definitions::Key& key) {
  v1::QueueDefinition queue;
  queue.set_vhost(key.first);
  queue.set_name(key.second);
  queue.set_durable(true);
  auto& arguments = *queue.mutable_arguments();
  // While the node of a classic queue is down, RabbitMQ would reject everything published to it.
  arguments[std::string(kQueueType.name)].set_string_value(std::string(kQuorumType));
  arguments[std::string(kMaxLength.name)].set_int_value(kMirrorMessages);
  arguments[std::string(kMaxLengthBytes.name)].set_int_value(kMirrorBytes);
  arguments[std::string(kExpires.name)].set_int_value(kMirrorExpiryMs);
  return queue;
}

/// Returns the `bindings` of a subscriber whose exchanges exist at the source, as bindings of
/// `mirror`, by their identity.
std::map<std::string, v1::BindingDefinition> mirror_bindings(
    const BrokerView& source, const std::string& mirror,
    const std::vector<v1::BindingDefinition>& bindings) {
  std::map<std::string, v1::BindingDefinition> wanted;
  for (v1::BindingDefinition binding : bindings) {
    binding.set_queue(mirror);
    const bool is_built_in =
        binding.exchange().starts_with("amq.") && source.topology.vhosts.contains(binding.vhost());
    if (is_built_in || source.topology.exchanges.contains({binding.vhost(), binding.exchange()}))
      wanted[binding_identity(binding)] = binding;
  }
  return wanted;
}

void plan_mirrors(const BrokerView& source, const BrokerView& destination, CollectorPlan& plan) {
  BindingsByQueue subscriptions = bindings_by_queue(destination);
  BindingsByQueue at_source = bindings_by_queue(source);
  for (const auto& [key, queue] : destination.queues) {
    const Definitions::Key mirror(key.first, mirror_name(key.second));
    const bool exists = source.queues.contains(mirror);
    if (!queue.exclusive && !(queue.auto_delete && (queue.consumers > 0 || exists))) continue;
    // A queue that is bound at the source collects its own messages there.
    if (!at_source[key].empty() && !source.state(key).exclusive) subscriptions[key].clear();
    auto wanted = mirror_bindings(source, mirror.second, subscriptions[key]);
    if (wanted.empty() && !exists) continue;
    if (!exists) plan.to_create.queues[mirror] = mirror_definition(mirror);
    for (const v1::BindingDefinition& binding : at_source[mirror]) {
      if (wanted.erase(binding_identity(binding)) == 0) plan.to_unbind.push_back(binding);
    }
    for (const auto& [identity, binding] : wanted) plan.to_create.bindings.push_back(binding);
    plan.next.mirrors[key] = mirror.second;
    const QueueState& state = source.state(mirror);
    if (state.messages >= kMirrorMessages || state.bytes >= kMirrorBytes / 8 * 7)
      plan.notes.push_back("warning: " + queue_label(mirror) +
                           " is full, and drops its oldest events");
  }
}

/// Deleting a mirror under its consumer can make RabbitMQ close the whole connection. So one plan
/// ends the mirror's route, and the next one deletes it.
void retire_mirrors(const BrokerView& source, const BrokerView& destination,
                    const Collectors& known, CollectorPlan& plan) {
  for (const auto& [key, name] : known.mirrors) {
    auto& list = destination.queues.contains(key) ? plan.next.mirrors : plan.next.unused_mirrors;
    list.emplace(key, name);
  }
  for (const auto& [key, name] : known.unused_mirrors) {
    if (!plan.next.mirrors.contains(key) && source.queues.contains({key.first, name}))
      plan.mirrors_to_delete.emplace_back(key.first, name);
  }
}

void plan_placeholders(const BrokerView& source, const BrokerView& destination,
                       const Collectors& known, TimePoint now, CollectorPlan& plan) {
  for (const auto& [key, last_seen] : known.placeholders) {
    const QueueState& state = source.state(key);
    // Once it has had a consumer, the broker deletes it like any auto-delete queue.
    if (!source.queues.contains(key) || state.consumers > 0) continue;
    const TimePoint seen = destination.queues.contains(key) ? now : last_seen;
    // One that holds jobs waits for a worker or for the last step.
    if (now - seen < kPlaceholderGrace || state.messages != 0u) {
      plan.next.placeholders[key] = seen;
    } else {
      plan.placeholders_to_delete.push_back(key);
    }
  }
  for (const auto& [key, queue] : destination.document.definitions.queues) {
    // Requiring a consumer keeps the other direction from answering with a placeholder of its own.
    if (!queue.auto_delete() || destination.state(key).consumers == 0 ||
        !source.topology.vhosts.contains(key.first) || has_generated_name(key.second) ||
        is_mqtt_session_queue(key.second))
      continue;
    // An unused auto-delete queue at the source may be the placeholder of an earlier run.
    const QueueState& state = source.state(key);
    const bool is_missing = !source.queues.contains(key);
    if (is_missing) plan.to_create.queues[key] = queue;
    if (is_missing || (state.auto_delete && !state.exclusive && state.consumers == 0))
      plan.next.placeholders[key] = now;
  }
}

}  // namespace

CollectorPlan plan_collectors(const BrokerView& source, const BrokerView& destination,
                              const Collectors& known, TimePoint now) {
  CollectorPlan plan;
  plan_mirrors(source, destination, plan);
  retire_mirrors(source, destination, known, plan);
  plan_placeholders(source, destination, known, now, plan);
  return plan;
}

Collectors existing_mirrors(const BrokerView& source, const BrokerView& destination) {
  Collectors found;
  for (const auto& [key, queue] : destination.queues) {
    const auto mirror = source.queues.find({key.first, mirror_name(key.second)});
    if (mirror != source.queues.end() && mirror->second.migration_tags.empty())
      found.mirrors[key] = mirror->first.second;
  }
  return found;
}

}  // namespace segue::cli
