#pragma once

// Topics and topic filters, as specified in sections 4.7 and 4.8 of MQTT 5.0.

#include <cstddef>
#include <string>
#include <string_view>

#include "common/base/status.h"

namespace segue {

/// The longest topic or filter, which is that of a routing key in AMQP 0-9-1.
inline constexpr std::size_t kMaxTopicBytes = 255;
inline constexpr std::string_view kSharePrefix = "$share/";

inline bool has_wildcard(std::string_view text) {
  return text.find('+') != std::string_view::npos || text.find('#') != std::string_view::npos;
}
inline bool is_valid_topic(std::string_view topic) {
  return !topic.empty() && !has_wildcard(topic);
}
inline bool is_shared_filter(std::string_view filter) {
  return filter.starts_with(kSharePrefix);
}

/// Returns true for a filter, or for $share/GROUP/FILTER. Does not check the length.
bool is_valid_filter(std::string_view filter);
/// Returns PRECONDITION_FAILED unless an operator's input is a topic, or a filter without a group.
Status check_topic_filter(std::string_view filter);
/// Removes $share/GROUP/ from a valid filter.
std::string_view without_group(std::string_view filter);
/// Returns the name of the queue of a valid shared subscription.
std::string shared_queue_name(std::string_view filter);

/// Returns true if a valid filter without a group matches the topic.
bool filter_matches(std::string_view filter, std::string_view topic);
/// Returns true if the binding key of a valid filter matches the routing key.
bool key_matches(std::string_view binding_key, std::string_view routing_key);
/// Returns true if a topic exchange would route the topic to the filter when it compares them level
/// by level. Unlike filter_matches(), treats `*` as a wildcard, and lets wildcards match `$`
/// topics.
bool level_keys_match(std::string_view filter, std::string_view topic);
/// Returns true if some routing key matches both a binding key and the key of a valid filter.
bool keys_overlap(std::string_view binding_key, std::string_view filter_key);

/// Translates a routing key, and replaces the characters that no topic may contain.
std::string topic_of_key(std::string_view key);
/// Returns a message's topic. That is `stored`, which is its v1::MqttProperties.topic, unless the
/// message has received another routing key since its publish.
std::string topic_of_message(std::string_view routing_key, std::string_view stored);

}  // namespace segue
