#pragma once

// How a binding of a session's queue stores an MQTT subscription.

#include <optional>
#include <string>

#include "segue/v1/client.pb.h"

namespace segue {

using BindingArguments = google::protobuf::Map<std::string, v1::FieldValue>;

/// Returns the filter that a binding's argument names, or "" if there is none or it does not
/// translate to the binding's key.
std::string stored_filter(const std::string& key, const BindingArguments& arguments);

/// Returns the subscription that a binding stores, or nullopt if it is not a valid one. Without a
/// stored filter, as after a migration from RabbitMQ, the filter is a guess from the key.
std::optional<v1::MqttSubscription> subscription_of_binding(const std::string& key,
                                                            const BindingArguments& arguments);

/// Returns the most likely filter behind a binding key.
std::string guess_filter(std::string key);

}  // namespace segue
