#include "common/proto_helpers/mqtt_binding.h"

#include <algorithm>

#include "common/names/mqtt_names.h"
#include "common/names/mqtt_topics.h"

namespace segue {

namespace {

constexpr std::int64_t kMaxSubscriptionId = (1 << 28) - 1;

const v1::FieldValue& binding_field(const BindingArguments& fields, const char* name) {
  const auto found = fields.find(name);
  return found == fields.end() ? v1::FieldValue::default_instance() : found->second;
}

}  // namespace

std::string stored_filter(const std::string& key, const BindingArguments& arguments) {
  const std::string& filter = binding_field(arguments, kMqttFilterArgument).string_value();
  const bool has_key =
      key == (is_shared_filter(filter) ? kMqttMembershipKey : routing_key_of_topic(filter));
  return has_key ? filter : "";
}

std::string guess_filter(std::string key) {
  std::ranges::replace(key, '.', '/');
  std::ranges::replace(key, '*', '+');
  return key;
}

std::optional<v1::MqttSubscription> subscription_of_binding(const std::string& key,
                                                            const BindingArguments& arguments) {
  std::string filter = stored_filter(key, arguments);
  if (filter.empty()) {
    filter = guess_filter(key);
    if (is_shared_filter(filter) || routing_key_of_topic(filter) != key) return std::nullopt;
  }
  if (!is_valid_filter(filter)) return std::nullopt;
  const auto& options = binding_field(arguments, kMqttOptionsArgument).table_value().fields();
  const auto number = [&](const char* name, std::int64_t max) {
    return static_cast<std::uint32_t>(
        std::clamp<std::int64_t>(binding_field(options, name).int_value(), 0, max));
  };
  v1::MqttSubscription subscription;
  subscription.set_qos(options.contains("qos") ? number("qos", is_shared_filter(filter) ? 1 : 2)
                                               : 1);
  subscription.set_no_local(binding_field(options, "no-local").bool_value());
  subscription.set_retain_as_published(binding_field(options, "retain-as-published").bool_value());
  subscription.set_id(number("id", kMaxSubscriptionId));
  subscription.set_filter(std::move(filter));
  return subscription;
}

}  // namespace segue
