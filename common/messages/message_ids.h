#pragma once

#include <functional>
#include <string>
#include <string_view>

namespace segue {

/// The header that carries a message's deduplication id.
inline constexpr std::string_view kDeduplicationHeader = "x-deduplication-id";

// These functions scan a serialized MessageHeader without fully parsing it. They return a view into
// it, which is empty if the field is absent or the header is malformed.

std::string_view find_exchange(std::string_view header);
std::string_view find_message_id(std::string_view header);
std::string_view find_routing_key(std::string_view header);
std::string_view find_correlation_id(std::string_view header);
std::string_view find_group_id(std::string_view header);
/// Returns v1::MqttProperties.topic. See topic_of_message().
std::string_view find_mqtt_topic(std::string_view header);

/// Returns the string or bytes value of the application header `name`, or the encoded FieldValue of
/// an integer.
std::string_view find_header(std::string_view header, std::string_view name);
/// Calls visit(name, value) for each application header, with the value as in find_header().
void each_header(std::string_view header,
                 const std::function<void(std::string_view, std::string_view)>& visit);

/// Returns true if an MQTT client has published the message with QoS 0.
bool is_mqtt_qos0(std::string_view header);

/// Returns MessageHeader.is_moved.
bool is_moved(std::string_view header);

/// Converts a value from find_header() to text. An integer becomes its decimal digits.
std::string header_text(std::string_view value);

/// Returns find_header() of kDeduplicationHeader. A republished dead letter has no id, because a
/// queue would take the retry for a duplicate of the original.
std::string_view find_deduplication_id(std::string_view header);

}  // namespace segue
