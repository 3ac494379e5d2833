#include "router/protocols/mqtt/session/subscription_table.h"

#include <algorithm>

#include "common/names/mqtt_names.h"
#include "common/names/mqtt_topics.h"
#include "common/proto_helpers/mqtt_binding.h"

namespace segue::router::mqtt {

namespace {

constexpr std::size_t kMaxSubscriptions = 10'000;
// Each delivery is compared with every one of these.
constexpr std::size_t kMaxScannedSubscriptions = 1000;

bool needs_scan(std::string_view filter) {
  return is_shared_filter(filter) || filter.find_first_of("+#*") != std::string_view::npos;
}

std::uint64_t bytes_of(const Subscription& subscription) {
  constexpr std::uint64_t kContainerBytes = 160;
  return sizeof(Subscription) + kContainerBytes + 3 * subscription.filter.size();
}

}  // namespace

google::protobuf::Map<std::string, v1::FieldValue> binding_arguments(
    const std::string& filter, const SubscriptionOptions& options) {
  google::protobuf::Map<std::string, v1::FieldValue> arguments;
  arguments[kMqttFilterArgument].set_string_value(filter);
  auto& fields = *arguments[kMqttOptionsArgument].mutable_table_value()->mutable_fields();
  fields["qos"].set_int_value(options.qos);
  if (options.no_local) fields["no-local"].set_bool_value(true);
  if (options.retain_as_published) fields["retain-as-published"].set_bool_value(true);
  if (options.id != 0) fields["id"].set_int_value(options.id);
  return arguments;
}

void Match::add(const Subscription& subscription, const Message& message,
                std::string_view client_id) {
  const std::string_view filter = without_group(subscription.filter);
  const bool has_key = key_matches(subscription.key, message.routing_key);
  routed = routed || has_key || level_keys_match(filter, message.topic);
  // A message from another protocol has no real topic, so only its routing key counts.
  const bool by_key = !message.from_mqtt || subscription.is_imported;
  if (by_key ? !has_key : !filter_matches(filter, message.topic)) return;
  suspended |= subscription.is_suspended;
  if (subscription.is_suspended) return;
  matched = true;
  const SubscriptionOptions& options = subscription.options;
  if (options.no_local && message.client_id == client_id) return;
  wanted = true;
  qos = std::max(qos, options.qos);
  retain_as_published |= options.retain_as_published;
  read_at = std::max(read_at, subscription.read_at);
  if (options.id != 0) append_property(id_properties, PropertyId::kSubscriptionId, options.id);
}

Subscription* SubscriptionTable::find(std::string_view filter) {
  const auto found = by_filter_.find(filter);
  return found == by_filter_.end() ? nullptr : &found->second;
}

const Subscription* SubscriptionTable::find(std::uint64_t consumer) const {
  const auto found = std::ranges::find(scanned_, consumer, &Subscription::consumer);
  return found == scanned_.end() ? nullptr : *found;
}

bool SubscriptionTable::has_room(const std::string& filter, std::size_t others) const {
  return by_filter_.contains(filter) ||
         (by_filter_.size() + others < kMaxSubscriptions &&
          (!needs_scan(filter) || scanned_.size() + others < kMaxScannedSubscriptions));
}

Subscription& SubscriptionTable::set(const std::string& filter,
                                     const SubscriptionOptions& options) {
  const auto [position, added] = by_filter_.try_emplace(filter, Subscription{filter, {}});
  Subscription& subscription = position->second;
  if (added) {
    subscription.key = routing_key_of_topic(std::string(without_group(filter)));
    memory_bytes_ += bytes_of(subscription);
    if (needs_scan(filter)) {
      scanned_.push_back(&subscription);
    } else {
      literal_.emplace(subscription.key, &subscription);
    }
  }
  if (subscription.options.no_local) --no_local_count_;
  if (options.no_local) ++no_local_count_;
  subscription.options = options;
  highest_qos_ = std::max(highest_qos_.value_or(0), options.qos);
  return subscription;
}

void SubscriptionTable::restore(const v1::BindingDefinition& binding, std::uint64_t read_at) {
  const auto stored = subscription_of_binding(binding.routing_key(), binding.arguments());
  if (!stored || !has_room(stored->filter())) return;
  Subscription& subscription =
      set(stored->filter(), {static_cast<std::uint8_t>(stored->qos()), stored->no_local(),
                             stored->retain_as_published(), stored->id()});
  subscription.bindings.push_back(binding.number());
  subscription.read_at = read_at;
  subscription.is_imported = !binding.arguments().contains(kMqttFilterArgument);
}

void SubscriptionTable::adopt(const std::string& filter) {
  const Subscription* const found = find(guess_filter(filter));
  if (found == nullptr || !found->is_imported || found->filter == filter) return;
  const Subscription imported = *found;
  remove(imported.filter);
  if (find(filter) == nullptr) {
    Subscription& adopted = set(filter, imported.options);
    adopted.is_imported = true;
    adopted.is_suspended = imported.is_suspended;
  }
  std::vector<std::uint64_t>& bindings = find(filter)->bindings;
  bindings.insert(bindings.begin(), imported.bindings.begin(), imported.bindings.end());
}

void SubscriptionTable::remove(const std::string& filter) {
  const auto removed = by_filter_.extract(filter);
  const Subscription& subscription = removed.mapped();
  std::erase(scanned_, &subscription);
  for (auto [entry, end] = literal_.equal_range(subscription.key); entry != end;)
    entry = entry->second == &subscription ? literal_.erase(entry) : std::next(entry);
  if (subscription.options.no_local) --no_local_count_;
  memory_bytes_ -= bytes_of(subscription);
}

Match SubscriptionTable::match(const Message& message, std::string_view client_id) const {
  Match result;
  for (auto [entry, end] = literal_.equal_range(message.routing_key); entry != end; ++entry)
    result.add(*entry->second, message, client_id);
  for (const Subscription* subscription : scanned_) {
    if (!is_shared_filter(subscription->filter)) result.add(*subscription, message, client_id);
  }
  if (!result.routed && !result.matched && !result.suspended)
    result.add_unrouted(highest_qos_.value_or(1));
  return result;
}

}  // namespace segue::router::mqtt
