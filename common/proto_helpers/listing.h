#pragma once

#include <functional>
#include <optional>
#include <string>

#include "common/base/status.h"
#include "segue/v1/client.pb.h"

namespace segue {

/// A session that answers requests of the client protocol, in the CLI or in the HTTP API.
class RequestSender {
 public:
  virtual ~RequestSender() = default;
  /// Blocks until the reply arrives. Returns the reply, or its error.
  virtual Result<v1::Reply> request(const v1::Request& request) = 0;
};

// These functions visit the objects that the session's user may see, one page of a list request at
// a time. They stop at the first error. A `name` restricts them to that one object.

template <typename Object>
using Visit = std::function<Status(const Object&)>;
using OnlyName = std::optional<std::string>;

Status each_vhost(RequestSender& session, const OnlyName& name,
                  const Visit<v1::VhostDescription>& visit);
Status each_user(RequestSender& session, const OnlyName& name,
                 const Visit<v1::UserDescription>& visit);
/// These two cover all routers.
Status each_session(RequestSender& session, v1::ListSessions filter,
                    const Visit<v1::SessionDescription>& visit);
Status each_consumer(RequestSender& session, v1::ListConsumers filter,
                     const Visit<v1::ConsumerDescription>& visit);

// These cover the session's current virtual host.

Status each_queue(RequestSender& session, v1::ListQueues filter,
                  const Visit<v1::QueueDescription>& visit);
Status each_exchange(RequestSender& session, const OnlyName& name,
                     const Visit<v1::ExchangeDescription>& visit);
Status each_exchange_rate(RequestSender& session, const OnlyName& name,
                          const Visit<v1::ExchangeRates>& visit);
Status each_binding(RequestSender& session, v1::ListBindings filter,
                    const Visit<v1::BindingDescription>& visit);
Status each_policy(RequestSender& session, bool is_operator, const OnlyName& name,
                   const Visit<v1::PolicyDefinition>& visit);

/// The low bits of a session id count the router's sessions. The others are random.
inline constexpr int kSessionNumberBits = 32;
/// Returns the id under which people see a connection, such as "r1/17". Unlike the session id, it
/// is reused after the router restarts. Returns the whole session id if `router` is empty.
std::string short_connection_id(const std::string& router, std::uint64_t session);
/// Returns the session id that "ROUTER/NUMBER" stands for, or 0 if there is no such connection. A
/// `number` that is already a whole session id is returned unchanged.
Result<std::uint64_t> find_session(RequestSender& session, const std::string& id,
                                   std::uint64_t number);

/// Describes a client for people, such as "billing (alice at 10.0.0.7)".
std::string client_text(const v1::SessionDescription& session);

/// Returns a filter for the definitions of all queues, or of one, without their statistics.
v1::ListQueues queue_definitions(const OnlyName& name = std::nullopt);

}  // namespace segue
