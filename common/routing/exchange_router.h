#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/routing/route_target.h"
#include "segue/v1/types.pb.h"

namespace segue {

/// A binding's cluster-wide id. Assigned when the binding is created, and never reused.
using BindingNumber = StrongId<struct BindingNumberTag, std::uint64_t>;

/// Arguments of an exchange or a binding, and a message's headers.
using FieldValues = google::protobuf::Map<std::string, v1::FieldValue>;

/// The exchange argument that names the exchange for unroutable messages.
inline constexpr std::string_view kAlternateExchange = "alternate-exchange";

/// An exchange of this type routes as the type in its argument does, and delays each message by the
/// milliseconds in its header.
inline constexpr std::string_view kDelayedExchangeType = "x-delayed-message";
inline constexpr std::string_view kDelayedTypeArgument = "x-delayed-type";
inline constexpr std::string_view kDelayHeader = "x-delay";

/// Returns the delay in milliseconds that the message's x-delay header requests from a delayed
/// exchange. Returns 0 if the header is missing or invalid.
std::int64_t exchange_delay_ms(const v1::Properties& properties);

/// The parameters of ExchangeRouter::bind(). The referenced data is valid only during that call.
struct ExchangeBinding {
  BindingNumber number;
  RouteTarget target;
  // The name of the destination queue or exchange. Consistent hashing uses it because `target` can
  // differ between processes.
  std::string_view target_name;
  std::string_view routing_key;
  const FieldValues& arguments;
};

/// The parts of a message used for routing, borrowed for one call. The keys may contain any bytes.
struct RoutedMessage {
  std::string_view routing_key;
  const v1::Properties& properties;
  /// Further routing keys, as from AMQP's CC and BCC. May be null.
  const google::protobuf::RepeatedPtrField<std::string>* extra_keys = nullptr;
  /// True if the key is a MessageHeader.direct_queue, which alone can name an internal queue.
  bool direct = false;

  static RoutedMessage of(const v1::MessageHeader& header) {
    return {header.routing_key(), header.properties(), &header.extra_routing_keys()};
  }
  /// Returns true if the message names an MQTT topic, which can match more than its routing key.
  bool has_dotted_topic() const {
    return properties.has_mqtt() && !properties.mqtt().topic().empty();
  }
  std::size_t key_count() const {
    return 1 + (extra_keys == nullptr ? 0 : static_cast<std::size_t>(extra_keys->size()));
  }
  /// Returns one of the keys. Key 0 is the routing key.
  std::string_view key(std::size_t index) const {
    return index == 0 ? routing_key
                      : std::string_view(extra_keys->Get(static_cast<int>(index - 1)));
  }
};

/// The routing index of one exchange, with one implementation per exchange type. It can be rebuilt
/// from the catalog at any time. Not thread-safe.
class ExchangeRouter {
 public:
  virtual ~ExchangeRouter() = default;

  /// Adds a binding, unless one with the same id exists. Fails without effect if the binding is
  /// invalid for this exchange type (see check_exchange_binding()).
  virtual Status bind(const ExchangeBinding& binding) = 0;
  /// Removes the binding with the id `number`. Does nothing if there is none.
  virtual void unbind(BindingNumber number) = 0;

  /// Returns the number of steps that matching the message takes. Each step is short enough for an
  /// event loop. Bindings may change between steps.
  virtual std::size_t step_count(const RoutedMessage& /*message*/) const { return 1; }
  /// Appends the targets that one step finds, possibly with duplicates. Returns the work done (see
  /// RoutingBudget), not counting the targets.
  virtual std::uint64_t match_step(const RoutedMessage& message, std::size_t step,
                                   std::vector<RouteTarget>& targets) = 0;
  /// Runs all steps at once, and sets `targets` to the result, sorted and without duplicates.
  void match(const RoutedMessage& message, std::vector<RouteTarget>& targets);

  /// Returns the memory that drop_cache() frees.
  virtual std::size_t cache_bytes() const { return 0; }
  /// Frees the data that the next match can rebuild.
  virtual void drop_cache() {}
  /// Returns true if routing depends on message properties or headers.
  virtual bool uses_properties() const { return false; }
  virtual std::size_t binding_count() const = 0;
};

/// Returns the type that decides how an exchange routes. It differs from `type` only for a delayed
/// exchange, and is then valid as long as `arguments`.
std::string_view routing_type(std::string_view type, const FieldValues& arguments);

/// Returns the names of all exchange types.
std::vector<std::string_view> exchange_types();

/// Creates the routing table for a "direct", "fanout", "topic", "headers", "x-consistent-hash" or
/// "x-modulus-hash" exchange. Returns PRECONDITION_FAILED for any other type. Ignores invalid
/// arguments.
Result<std::unique_ptr<ExchangeRouter>> make_exchange_router(std::string_view type,
                                                             const FieldValues& arguments);

/// Returns PRECONDITION_FAILED if the type is unknown or a type-specific argument is invalid.
/// Ignores other arguments.
Status check_exchange_type(std::string_view type, const FieldValues& arguments);
/// Returns PRECONDITION_FAILED if the binding is invalid for the exchange type.
Status check_exchange_binding(std::string_view type, std::string_view routing_key,
                              const FieldValues& arguments);
/// Returns true if the exchange type supports the argument `name`.
bool is_exchange_argument(std::string_view type, std::string_view name);
/// Returns the type's supported arguments, comma-separated, for error messages.
std::string exchange_arguments(std::string_view type);

}  // namespace segue
