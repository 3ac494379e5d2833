#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "router/protocols/mqtt/codec/messages.h"
#include "segue/v1/catalog.pb.h"

namespace segue::router::mqtt {

struct Subscription {
  std::string filter;  // as the client has sent it, which includes $share/GROUP/
  SubscriptionOptions options;
  /// The binding key of the filter without its group.
  std::string key = {};
  /// The numbers of the session queue's bindings for this filter, oldest first. There are several
  /// only if replacing the subscription was interrupted.
  std::vector<std::uint64_t> bindings = {};
  /// The consumer of a shared subscription's queue, or 0.
  std::uint64_t consumer = 0;
  /// True if the binding stores no filter, as after a migration from RabbitMQ. `filter` is then a
  /// guess, and `key` decides which messages match.
  bool is_imported = false;
  /// True while the subscription delivers nothing, because its user has lost the right to it, or
  /// because its group cannot be joined. The session keeps it.
  bool is_suspended = false;
  /// The cluster time until which the subscription may have read retained messages, or 0.
  std::uint64_t read_at = 0;
};

/// Returns the arguments of the binding that stores a subscription.
google::protobuf::Map<std::string, v1::FieldValue> binding_arguments(
    const std::string& filter, const SubscriptionOptions& options);

/// Combines the subscriptions that match one message.
struct Match {
  /// Adds the subscription if it matches.
  void add(const Subscription& subscription, const Message& message, std::string_view client_id);
  /// Accepts a message that has reached the queue on another path, or whose subscription has ended.
  void add_unrouted(std::uint8_t highest_qos) {
    unrouted = matched = wanted = true;
    qos = std::min<std::uint8_t>(highest_qos, 1);
  }

  /// True if a binding has selected the message, and if a filter matches its topic.
  bool routed = false;
  bool matched = false;
  /// True if add_unrouted() has accepted the message.
  bool unrouted = false;
  /// True if a suspended subscription matches, which counts for none of the other fields.
  bool suspended = false;
  /// True if a matching subscription remains after the No Local option.
  bool wanted = false;
  /// The highest QoS of those subscriptions.
  std::uint8_t qos = 0;
  bool retain_as_published = false;
  /// Their latest Subscription::read_at.
  std::uint64_t read_at = 0;
  /// Their Subscription Identifier properties, in wire format.
  std::string id_properties;
};

/// The subscriptions of one session. Bindings only preselect its messages, because different topics
/// can have the same routing key. This table decides how each one is delivered. Not thread-safe.
class SubscriptionTable {
 public:
  using Filters = std::map<std::string, Subscription, std::less<>>;

  const Filters& all() const { return by_filter_; }
  Subscription* find(std::string_view filter);
  /// Returns the subscription that owns the consumer, or null.
  const Subscription* find(std::uint64_t consumer) const;
  /// Returns false if the filter is new, and the session has reached a limit on subscriptions, or
  /// could reach it with `others` more.
  bool has_room(const std::string& filter, std::size_t others = 0) const;
  /// Returns the number of subscriptions with which match() compares every message.
  std::size_t scanned_count() const { return scanned_.size(); }
  bool has_no_local() const { return no_local_count_ > 0; }
  std::uint64_t memory_bytes() const { return memory_bytes_; }

  /// Adds the subscription, or replaces its options.
  Subscription& set(const std::string& filter, const SubscriptionOptions& options);
  /// Adds the subscription that a binding of the session's queue stores, if it is a valid one.
  /// See Subscription for `read_at`.
  void restore(const v1::BindingDefinition& binding, std::uint64_t read_at);
  /// Gives `filter` the bindings of the imported subscription that has its key, if there is one.
  void adopt(const std::string& filter);
  /// Requires that the subscription exists.
  void remove(const std::string& filter);

  /// Matches a message from the session's queue against the subscriptions that are not shared.
  Match match(const Message& message, std::string_view client_id) const;

 private:
  Filters by_filter_;
  /// The subscriptions whose binding keys have no wildcard, by key.
  std::multimap<std::string_view, const Subscription*> literal_;
  /// The other subscriptions, including the shared ones.
  std::vector<const Subscription*> scanned_;
  std::size_t no_local_count_ = 0;
  /// The highest QoS that the connection has been granted, even if it has unsubscribed since.
  std::optional<std::uint8_t> highest_qos_;
  std::uint64_t memory_bytes_ = 0;
};

}  // namespace segue::router::mqtt
