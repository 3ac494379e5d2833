#include "router/catalog/access.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <optional>
#include <set>
#include <string_view>
#include <utility>

#include "common/catalog/catalog_state.h"
#include "common/catalog/user_tags.h"
#include "common/messages/redrive.h"
#include "common/names/mqtt_names.h"
#include "common/names/rabbitmq_names.h"
#include "common/names/reply_queue.h"
#include "common/proto_helpers/mqtt_binding.h"
#include "common/routing/exchange_router.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_policies.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

using Right = Users::Right;

/// The name that permission patterns are matched against for the default exchange, whose real name
/// is empty.
constexpr const char* kDefaultExchange = "amq.default";

/// Patterns are matched against this name for a queue whose name is yet to be generated.
const std::string& sample_generated_name() {
  static const std::string name =
      std::string(kGeneratedNamePrefix) + "0123456789abcdef0123456789abcdef";
  return name;
}

// Limits the permission checks for the extra routing keys of one message to about 20 ms.
constexpr std::uint64_t kMaxExtraKeysWork = 2'000'000;
// Limits the routing of a moved message's former route to the same time.
constexpr std::int64_t kMaxFormerRouteWork = 2'000'000;

Status refused(std::string text) {
  return Status(Code::kAccessRefused, std::move(text));
}

/// Returns the refusal of an `action` for which the user lacks the tag `role`.
Status lacks_role(const Rights& user, std::string_view role, std::string_view action,
                  std::string text) {
  return with_cause(refused(std::move(text)), Cause::NO_PERMISSION,
                    {action, in_quotes(user.name()), role});
}

bool has_right_on(const Rights& user, const std::string& vhost, std::string_view name) {
  return user.may(vhost, Right::kRead, name) || user.may(vhost, Right::kWrite, name) ||
         user.may(vhost, Right::kConfigure, name);
}

bool may_write_to_every_queue(const Rights& user, const std::string& vhost) {
  return user.may(vhost, Right::kWrite, kDefaultExchange);
}

/// Refuses every operation of a principal whose token has expired.
Status check_unexpired(const Principal& principal) {
  if (!principal.expired) return {};
  return refused(
      fmt::format("the token of user {} has expired; replace it, or reconnect with a new one",
                  in_quotes(principal.name)));
}

/// Runs a chain of permission checks for one user and virtual host, and keeps the first failure.
class PermissionCheck {
 public:
  PermissionCheck(const Rights& user, const std::string& vhost) : user_(user), vhost_(vhost) {}

  PermissionCheck& queue(Right right, const std::string& name) {
    return check(right, "queue", name.empty() ? sample_generated_name() : name);
  }
  PermissionCheck& exchange(Right right, const std::string& name) {
    return check(right, "exchange", name.empty() ? kDefaultExchange : name);
  }
  /// Checks that the user may publish to exchange `to` with routing key `key`. This needs write
  /// permission on the exchange.
  ///
  /// For the default exchange, write permission on the destination queue is also accepted. That is
  /// safe, because it already lets the user bind the queue to another exchange.
  PermissionCheck& publish(const std::string& to, const std::string& key) {
    const bool to_any = !to.empty() || key.empty() || may_write_to_every_queue(user_, vhost_);
    return to_any ? exchange(Right::kWrite, to)
                  : queue(Right::kWrite, std::string(addressed_queue(key)));
  }
  /// These check that the user is a manager or has any right on the object. The result does not
  /// reveal whether the object exists.
  Status inspect_queue(const std::string& name) const {
    return may_write_to_every_queue(user_, vhost_) ? Status() : inspect("queue", name);
  }
  Status inspect_exchange(const std::string& name) const {
    return name.empty() ? Status() : inspect("exchange", name);
  }
  Status administrator(const char* action) const {
    if (user_.has_role(kAdministratorTag)) return {};
    return lacks_role(user_, kAdministratorTag, action,
                      fmt::format("{} requires an administrator, and user {} is not one", action,
                                  in_quotes(user_.name())));
  }
  Status role(std::string_view tag, const char* action) const {
    if (user_.has_role(tag)) return {};
    return lacks_role(
        user_, tag, action,
        fmt::format("{} requires an administrator or the tag '{}', and user {} has neither "
                    "role",
                    action, tag, in_quotes(user_.name())));
  }
  const Status& status() const { return status_; }

 private:
  PermissionCheck& check(Right right, const char* kind, const std::string& name) {
    if (!status_.is_ok()) return *this;
    const Pattern::Match match = user_.match(vhost_, right, name);
    if (match == Pattern::Match::kYes) return *this;
    const char* const permission = right == Right::kConfigure ? "configure"
                                   : right == Right::kWrite   ? "write"
                                                              : "read";
    if (is_internal_queue(name) && !user_.has_role(kAdministratorTag)) {
      status_ = administrator("using an internal queue");
    } else if (match == Pattern::Match::kNo) {
      const std::string object = fmt::format("{} {}", kind, quoted_name(name));
      status_ = with_cause(missing(permission, kind, name), Cause::NO_PERMISSION,
                           {object, quoted_name(user_.name()), permission});
    } else {
      status_ = undecided(permission, kind, name);
    }
    return *this;
  }
  Status inspect(const char* kind, const std::string& name) const {
    if (user_.has_role(kManagementTag) || has_right_on(user_, vhost_, name)) return {};
    return missing("configure, write or read", kind, name);
  }
  Status undecided(const char* permission, const char* kind, const std::string& name) const {
    return refused(fmt::format(
        "the {} pattern of user {} in virtual host {} reached the backtracking limit on "
        "{} {}; an administrator can simplify it (segue permission set)",
        permission, in_quotes(user_.name()), in_quotes(vhost_), kind, in_quotes(name)));
  }
  Status missing(const char* permission, const char* kind, const std::string& name) const {
    return refused(
        fmt::format("user {} has no {} permission for {} {} in virtual host {}; an administrator "
                    "can grant it (segue permission set)",
                    in_quotes(user_.name()), permission, kind, in_quotes(name), in_quotes(vhost_)));
  }

  const Rights& user_;
  const std::string& vhost_;
  Status status_;
};

/// Returns the string value of an argument, or nullopt if the argument is absent.
template <typename Arguments>
std::optional<std::string> string_argument(const Arguments& arguments, std::string_view name) {
  const auto found = arguments.find(std::string(name));
  if (found == arguments.end()) return std::nullopt;
  return found->second.string_value();
}

/// Returns true for an exclusive queue with a generated name.
bool has_secret_name(const CatalogState& catalog, const std::string& vhost,
                     const std::string& name) {
  if (!name.starts_with(kGeneratedNamePrefix)) return false;
  const v1::QueueDefinition* const queue = catalog.find_queue(vhost, name);
  return queue != nullptr && queue->exclusive();
}

/// Returns true if a key of the default exchange names a reply queue. Its secret name shows that
/// the sender received a request. A queue with bindings is a subscription, which must not accept
/// messages that bypass its exchanges.
bool targets_reply_queue(const CatalogState& catalog, const std::string& vhost,
                         const std::string& key) {
  const std::string queue(addressed_queue(key));
  return has_secret_name(catalog, vhost, queue) && catalog.bindings_to(vhost, queue).empty();
}

/// Returns true for a topic exchange, and for a missing exchange, which may yet be declared as one.
bool may_have_topics(const CatalogState& catalog, const std::string& vhost,
                     const std::string& exchange) {
  if (exchange.empty()) return false;
  const v1::ExchangeDefinition* const found = catalog.find_exchange(vhost, exchange);
  return found == nullptr || routing_type(found->type(), found->arguments()) == "topic";
}

/// Checks the routing key of a publish (kWrite) or a binding (kRead) against topic permissions.
Status check_topic(const CatalogState& catalog, const Rights& user, const std::string& vhost,
                   Right right, const std::string& exchange, const std::string& key) {
  if (user.may_use_topic(vhost, right, exchange, key) || !may_have_topics(catalog, vhost, exchange))
    return {};
  const char* const permission = right == Right::kWrite ? "write" : "read";
  const std::string object =
      fmt::format("topic {} in exchange {}", quoted_name(key), quoted_name(exchange));
  const std::string mqtt_name =
      user.dialect().uses_internal_queues ? " (in MQTT " + in_quotes(guess_filter(key)) + ")" : "";
  const Status error = refused(
      fmt::format("user {} has no {} permission for {}{} in virtual host {}; an administrator can "
                  "grant it (segue permission set --exchange)",
                  in_quotes(user.name()), permission, object, mqtt_name, in_quotes(vhost)));
  return with_cause(error, Cause::NO_PERMISSION, {object, quoted_name(user.name()), permission});
}

/// Checks a new route into an exchange, on which messages keep the keys that their publishers
/// chose. It would let the user publish any topic. `route` names it in the error.
Status check_open_route(const CatalogState& catalog, const Rights& user, const std::string& vhost,
                        const std::string& exchange, std::string_view route) {
  if (!user.restricts_topics(vhost, exchange) || !may_have_topics(catalog, vhost, exchange))
    return {};
  return refused(fmt::format(
      "user {} may write only some topics of exchange {} in virtual host {}, and {} could carry "
      "any topic; an administrator can create it instead",
      in_quotes(user.name()), in_quotes(exchange), in_quotes(vhost), route));
}

Status check_alternate_exchange(const CatalogState& catalog, const Rights& user,
                                const std::string& vhost, const v1::ExchangeDeclare& declare) {
  const auto alternate = string_argument(declare.arguments(), kAlternateExchange);
  if (!alternate) return {};
  PermissionCheck rights(user, vhost);
  SEGUE_RETURN_IF_ERROR(
      rights.exchange(Right::kRead, declare.name()).publish(*alternate, "").status());
  const v1::ExchangeDefinition* const current = catalog.find_exchange(vhost, declare.name());
  if (current != nullptr && string_argument(current->arguments(), kAlternateExchange) == alternate)
    return {};
  return check_open_route(catalog, user, vhost, *alternate, "an alternate-exchange argument");
}

Status check_dead_letter_exchange(const CatalogState& catalog, const Rights& user,
                                  const std::string& vhost, const v1::QueueDeclare& declare) {
  const auto route_of = [](const auto& queue) {
    return std::pair(string_argument(queue.arguments(), kDeadLetterExchange.name),
                     string_argument(queue.arguments(), kDeadLetterRoutingKey.name));
  };
  const auto [exchange, key] = route_of(declare);
  if (!exchange) return {};
  PermissionCheck rights(user, vhost);
  SEGUE_RETURN_IF_ERROR(
      rights.queue(Right::kRead, declare.name()).publish(*exchange, key.value_or("")).status());
  const v1::QueueDefinition* const current = catalog.find_queue(vhost, declare.name());
  if (current != nullptr && route_of(*current) == route_of(declare)) return {};
  // A key that is empty or not a string may leave the messages their own keys.
  if (key && !key->empty())
    return check_topic(catalog, user, vhost, Right::kWrite, *exchange, *key);
  return check_open_route(catalog, user, vhost, *exchange,
                          "an x-dead-letter-exchange without x-dead-letter-routing-key");
}

Status check_exchange_binding(const CatalogState& catalog, const Rights& user,
                              const std::string& vhost, const v1::Bind& bind) {
  if (bind.to_exchange().empty()) return {};
  v1::BindingDefinition binding;
  binding.set_vhost(vhost);
  binding.set_exchange(bind.exchange());
  binding.set_to_exchange(bind.to_exchange());
  binding.set_routing_key(bind.routing_key());
  *binding.mutable_arguments() = bind.arguments();
  if (catalog.find_binding(binding) != nullptr) return {};
  return check_open_route(catalog, user, vhost, bind.to_exchange(), "a binding to it");
}

/// Returns true if the change only replaces the password with which the user can log in.
bool changes_own_password(const Rights& user, v1::UserChange change) {
  // The account of a token has no password either.
  if (change.name() != user.name() || change.password_hash().empty() ||
      user.account()->password_hash().empty())
    return false;
  change.clear_name();
  change.clear_password_hash();
  return change.ByteSizeLong() == 0;
}

template <typename BindingRequest>
Status check_binding(const CatalogState& catalog, const Rights& user, const std::string& vhost,
                     const BindingRequest& binding) {
  PermissionCheck rights(user, vhost);
  if (binding.to_exchange().empty()) {
    rights.queue(Right::kWrite, binding.queue());
  } else {
    rights.exchange(Right::kWrite, binding.to_exchange());
  }
  SEGUE_RETURN_IF_ERROR(rights.exchange(Right::kRead, binding.exchange()).status());
  if (user.dialect().uses_internal_queues && binding.routing_key() == kMqttMembershipKey) return {};
  return check_topic(catalog, user, vhost, Right::kRead, binding.exchange(), binding.routing_key());
}

/// Returns the exchanges whose topic permissions must allow the key of a message moved into this
/// queue: its dead-letter exchange, and the exchanges that an MQTT subscriber's queue is bound to.
std::set<std::string> topic_exchanges_of(const CatalogState& catalog, const std::string& vhost,
                                         const std::string& name, RoutingBudget& budget) {
  std::set<std::string> exchanges;
  const v1::QueueDefinition* const queue = catalog.find_queue(vhost, name);
  if (queue == nullptr) return exchanges;
  if (text_of(*queue, kDeadLetterRoutingKey).empty()) {
    exchanges.insert(text_of(*queue, kDeadLetterExchange));
    // Assume that each policy may apply, because matching their patterns can take milliseconds.
    for (const v1::PolicyDefinition* policy : catalog.policies().list(vhost, "", SIZE_MAX)) {
      const auto exchange = string_argument(policy->definition(), "dead-letter-exchange");
      if (exchange && !policy->definition().contains("dead-letter-routing-key"))
        exchanges.emplace(*exchange);
      budget.spend(1);
    }
  }
  if (is_mqtt_session_queue(name) || name.starts_with(kMqttSharePrefix)) {
    for (const std::uint64_t binding : catalog.bindings_to(vhost, name))
      exchanges.insert(catalog.find_binding(binding)->exchange());
    budget.spend(catalog.bindings_to(vhost, name).size());
  }
  exchanges.erase("");
  return exchanges;
}

/// Checks that a user who is not anonymous may publish to the header's exchange and routing keys.
Status check_route(const CatalogState& catalog, const Principal& principal,
                   const std::string& vhost, const v1::MessageHeader& header,
                   RoutingBudget& budget) {
  const Rights user(catalog.users(), principal, &budget);
  PermissionCheck rights(user, vhost);
  const std::string& exchange = header.exchange();
  const auto check_queue = [&](const std::string& key) {
    // Knowing a reply queue's random name normally permits publishing to it. Monitoring users can
    // list all names, so they need the ordinary permission.
    const bool is_reply = targets_reply_queue(catalog, vhost, key) && user.has_any_pattern(vhost) &&
                          !user.has_role(kMonitoringTag);
    return is_reply ? Status() : rights.publish("", key).status();
  };
  std::set<std::string> onward;  // the exchanges that a moved message's keys can reach later
  const auto check_key = [&](const std::string& key) {
    for (const std::string& next : onward) {
      if (key != header.direct_queue())
        SEGUE_RETURN_IF_ERROR(check_topic(catalog, user, vhost, Right::kWrite, next, key));
    }
    return exchange.empty() ? check_queue(key)
                            : check_topic(catalog, user, vhost, Right::kWrite, exchange, key);
  };
  SEGUE_RETURN_IF_ERROR(check_unexpired(principal));
  if (const std::string& queue = header.direct_queue(); !queue.empty()) {
    if (user.may_use_internal(queue)) return {};
    if (user.has_role(kAdministratorTag)) return rights.publish("", queue).status();
    const v1::ExchangeDefinition* const entry = catalog.find_exchange(vhost, exchange);
    const bool is_public = exchange.empty() || (entry != nullptr && !entry->internal());
    // Drop the cause, because RabbitMQ has no wording for this refusal.
    if (!header.is_moved() || !is_public || is_internal_queue(queue))
      return refused(rights.administrator("enqueuing with a preserved route").message());
    SEGUE_RETURN_IF_ERROR(check_queue(queue));
    onward = topic_exchanges_of(catalog, vhost, queue, budget);
  }
  if (!exchange.empty()) SEGUE_RETURN_IF_ERROR(rights.exchange(Right::kWrite, exchange).status());
  SEGUE_RETURN_IF_ERROR(check_key(header.routing_key()));
  const std::uint64_t work_limit = budget.spent() + kMaxExtraKeysWork;
  for (const std::string& key : header.extra_routing_keys()) {
    if (budget.spent() > work_limit) {
      return refused(
          fmt::format("the write pattern of user {} is too expensive for {} extra routing "
                      "keys; send fewer, or simplify it",
                      in_quotes(user.name()), header.extra_routing_keys_size()));
    }
    SEGUE_RETURN_IF_ERROR(check_key(key));
  }
  return {};
}

/// Returns true if an ordinary publish with the header's exchange and keys could reach the queue.
/// Ignores the properties, so that a check without them has the same result as the publish.
bool leads_to(CatalogView& catalog, const v1::MessageHeader& header,
              const v1::QueueDefinition& queue, RoutingBudget& budget) {
  if (header.exchange().empty() && header.routing_key() == queue.name()) return true;
  const CatalogState& state = catalog.state();
  const v1::ExchangeDefinition* const entry = state.find_exchange(queue.vhost(), header.exchange());
  if (entry == nullptr) return false;
  // With the right headers, a binding of a headers exchange passes any key.
  if (routing_type(entry->type(), entry->arguments()) == "headers") {
    for (const std::uint64_t binding : state.bindings_to(queue.vhost(), queue.name())) {
      budget.spend(1);
      if (state.find_binding(binding)->exchange() == entry->name()) return true;
    }
  }
  RouteWalk walk;
  RoutingBudget own(kMaxFormerRouteWork);
  const Step step = catalog.match(
      *entry,
      {header.routing_key(), v1::Properties::default_instance(), &header.extra_routing_keys()},
      walk, own);
  budget.spend(own.spent());
  return step == Step::kDone &&
         std::ranges::contains(walk.destinations(), QueueId(queue.id()), &Destination::queue);
}

/// Returns true if the queue has no dead-letter exchange, or if the user may publish to it.
bool may_write_dead_letters(const Policies& policies, const Rights& user,
                            const v1::QueueDefinition& queue, RoutingBudget& budget) {
  Policies::Matches matches;
  policies.match(policy_target(queue), queue.vhost(), queue.name(), matches);
  budget.spend(policies.size(queue.vhost()).steps * queue.name().size() +
               static_cast<std::uint64_t>(matches.work.total));
  if (matches.undecided != nullptr) return false;
  const v1::QueueDefinition settings = with_policies(queue, matches);
  const auto exchange = string_argument(settings.arguments(), kDeadLetterExchange.name);
  return !exchange || PermissionCheck(user, queue.vhost())
                          .publish(*exchange, text_of(settings, kDeadLetterRoutingKey))
                          .status()
                          .is_ok();
}

/// Checks that the keys of a moved message cannot take it, as a dead letter, to a queue that no
/// publish of this user could reach.
Status check_former_route(CatalogView& catalog, const Principal& principal,
                          const std::string& vhost, const v1::MessageHeader& header,
                          RoutingBudget& budget) {
  const CatalogState& state = catalog.state();
  const Rights user(state.users(), principal, &budget);
  const v1::QueueDefinition* const queue = state.find_queue(vhost, header.direct_queue());
  if (queue == nullptr || user.is_anonymous() || user.has_role(kAdministratorTag) ||
      is_internal_queue(queue->name()) || leads_to(catalog, header, *queue, budget) ||
      may_write_dead_letters(state.policies(), user, *queue, budget))
    return {};
  return refused(fmt::format(
      "the message's route does not lead to queue {}, and user {} has no write permission for that "
      "queue's dead-letter exchange",
      in_quotes(queue->name()), in_quotes(user.name())));
}

/// Checks a user_id property that is not empty.
Status check_user_id(const Users& users, const Principal& principal,
                     const v1::MessageHeader& header) {
  const Rights user(users, principal);
  if (user.has_role(kImpersonatorTag)) return {};
  const std::string& claimed = header.properties().user_id();
  const std::string& login = user.is_anonymous() ? principal.login : user.name();
  // A message with a preserved route is being migrated, with the user_id of its first publisher.
  if (claimed != login && user.dialect().strict_user_id && header.direct_queue().empty()) {
    return Status(Code::kPreconditionFailed,
                  fmt::format("user_id property set to {} but authenticated user was {}",
                              in_quotes(claimed), in_quotes(login)));
  }
  // Consumers could not tell a token from the local user of the same name.
  const bool is_own =
      claimed == login && (principal.token == nullptr || users.find(claimed) == nullptr);
  if (is_own || user.has_role(kAdministratorTag)) return {};
  const std::string actual =
      claimed == login ? "the holder of a token, not as that local user" : in_quotes(login);
  return Status(Code::kPreconditionFailed,
                fmt::format("the message's user_id is {}, but the publisher is logged in as {}; "
                            "correct or omit user_id",
                            in_quotes(claimed), actual));
}

}  // namespace

Status check_vhost_access(const Users& users, const Principal& principal, const std::string& vhost,
                          bool management) {
  const Rights user(users, principal);
  if (user.may_enter(vhost)) return {};
  if (management && user.has_role(kMonitoringTag)) return {};
  if (vhost.empty() && user.account() != nullptr) return {};
  const Status error = refused(fmt::format(
      "user {} has no permissions in virtual host {}; {}", in_quotes(user.name()), in_quotes(vhost),
      principal.token != nullptr ? "the token needs a scope such as read:VHOST/NAME"
                                 : "an administrator can grant them (segue permission set)"));
  return with_cause(error, Cause::NO_VHOST_ACCESS, {in_quotes(user.name())});
}

Status check_api_access(const Users& users, const Principal& principal) {
  const Rights user(users, principal);
  if (user.has_role(kManagementTag)) return {};
  return lacks_role(
      user, kManagementTag, "the HTTP API",
      fmt::format("user {} may not use the HTTP API or the console without the tag 'management' or "
                  "'monitoring'; {}",
                  in_quotes(user.name()),
                  principal.token != nullptr
                      ? "the token needs a scope such as tag:management"
                      : "an administrator can add it (segue user change --tags)"));
}

std::shared_ptr<const Route> publish_refusal(const CatalogState& catalog,
                                             const Principal& principal, const std::string& vhost,
                                             const v1::MessageHeader& header,
                                             RoutingBudget& budget) {
  Status status =
      principal.name.empty() ? Status() : check_route(catalog, principal, vhost, header, budget);
  if (status.is_ok() && !header.properties().user_id().empty())
    status = check_user_id(catalog.users(), principal, header);
  if (status.is_ok()) return nullptr;
  auto refusal = std::make_shared<Route>();
  refusal->status = status;
  return refusal;
}

std::shared_ptr<const Route> publish_refusal(CatalogView& catalog, const Principal& principal,
                                             const std::string& vhost,
                                             const v1::MessageHeader& header,
                                             RoutingBudget& budget) {
  auto refusal = publish_refusal(catalog.state(), principal, vhost, header, budget);
  if (refusal != nullptr || header.direct_queue().empty()) return refusal;
  const Status status = check_former_route(catalog, principal, vhost, header, budget);
  if (status.is_ok()) return nullptr;
  auto forbidden = std::make_shared<Route>();
  forbidden->status = status;
  return forbidden;
}

v1::CheckPublishOk check_publish(CatalogView& catalog, const Principal& principal,
                                 const std::string& vhost, const v1::MessageHeader& header,
                                 RoutingBudget& budget) {
  v1::CheckPublishOk result;
  if (const auto refusal = publish_refusal(catalog, principal, vhost, header, budget)) {
    result.set_refusal(refusal->status.message());
  } else if (header.direct_queue().empty()) {
    const auto exchange = catalog.entry_exchange(vhost, header.exchange());
    if (!exchange) result.set_refusal(exchange.status().message());
  }
  const Rights user(catalog.state().users(), principal);
  result.set_keeps_any_route(user.is_anonymous() || user.has_role(kAdministratorTag));
  return result;
}

bool remove_untrusted_history(const Users& users, const Principal& principal,
                              const std::string& vhost, v1::MessageHeader& header,
                              RoutingBudget& budget) {
  const Rights user(users, principal, &budget);
  if (user.is_anonymous() || header.properties().headers().empty()) return false;
  auto& fields = *header.mutable_properties()->mutable_headers();
  const std::size_t before = fields.size();
  for (auto field = fields.begin(); field != fields.end();) {
    const std::string_view name = field->first;
    // x-death also holds routing keys, which can lead to any queue.
    const bool untrusted = name == "x-death" || name == kDeliveryCountHeader ||
                           ((name == "x-first-death-queue" || name == "x-last-death-queue") &&
                            !user.may(vhost, Right::kWrite, field->second.string_value()));
    if (untrusted && may_write_to_every_queue(user, vhost)) {
      return erase_death_routes(header, [&](const std::string& exchange, const std::string& key) {
        return !user.may_use_topic(vhost, Right::kWrite, exchange, key);
      });
    }
    field = untrusted ? fields.erase(field) : std::next(field);
  }
  return fields.size() < before;
}

Status check_read_access(const Users& users, const Principal& principal,
                         const v1::QueueDefinition& queue, RoutingBudget* budget) {
  const Rights user(users, principal, budget);
  SEGUE_RETURN_IF_ERROR(check_unexpired(principal));
  return PermissionCheck(user, queue.vhost()).queue(Right::kRead, queue.name()).status();
}

Status check_subscription(const CatalogState& catalog, const Principal& principal,
                          const std::string& vhost, const std::string& exchange,
                          const std::string& key, RoutingBudget& budget) {
  const Rights user(catalog.users(), principal, &budget);
  SEGUE_RETURN_IF_ERROR(PermissionCheck(user, vhost).exchange(Right::kRead, exchange).status());
  return check_topic(catalog, user, vhost, Right::kRead, exchange, key);
}

bool Visibility::everything() const {
  return user_.has_role(kMonitoringTag);
}

bool Visibility::queue(const std::string& name) const {
  if (everything()) return true;
  return !has_secret_name(catalog_, vhost_, name) &&
         (user_.has_role(kManagementTag) || has_right_on(user_, vhost_, name) ||
          may_write_to_every_queue(user_, vhost_));
}

bool Visibility::exchange(const std::string& name) const {
  return user_.has_role(kManagementTag) || has_right_on(user_, vhost_, name);
}

bool Visibility::vhost(const std::string& name) const {
  return everything() || user_.may_enter(name);
}

bool Visibility::policies() const {
  return user_.has_role(kManagementTag) || user_.has_any_pattern(vhost_);
}

Status check_request(const CatalogState& catalog, const Principal& principal,
                     const std::string& vhost, const v1::Request& request, RoutingBudget& budget) {
  const Rights user(catalog.users(), principal, &budget);
  if (const v1::QueueDeclare& declare = request.queue_declare();
      is_internal_queue(declare.name()) && !declare.passive() &&
      !user.may_use_internal(declare.name())) {
    return with_cause(refused(fmt::format("queue {}: names that begin with 'amq.' are reserved",
                                          in_quotes(declare.name()))),
                      Cause::RESERVED_NAME, {"queue", quoted_name(declare.name())});
  }
  if (user.is_anonymous()) return {};
  // Check this for each request, because a session stays open briefly after its user loses access.
  const Users& users = catalog.users();
  SEGUE_RETURN_IF_ERROR(check_vhost_access(users, principal, vhost, /*management=*/true));
  if (!request.has_cancel() && !request.has_qos())
    SEGUE_RETURN_IF_ERROR(check_unexpired(principal));
  PermissionCheck rights(user, vhost);
  switch (request.operation_case()) {
    case v1::Request::kExchangeDeclare: {
      const v1::ExchangeDeclare& declare = request.exchange_declare();
      if (declare.passive()) return rights.inspect_exchange(declare.name());
      SEGUE_RETURN_IF_ERROR(rights.exchange(Right::kConfigure, declare.name()).status());
      return check_alternate_exchange(catalog, user, vhost, declare);
    }
    case v1::Request::kExchangeDelete:
      return rights.exchange(Right::kConfigure, request.exchange_delete().name()).status();
    case v1::Request::kQueueDeclare: {
      const v1::QueueDeclare& declare = request.queue_declare();
      if (user.may_use_internal(declare.name())) return {};
      if (declare.passive()) return rights.inspect_queue(declare.name());
      SEGUE_RETURN_IF_ERROR(rights.queue(Right::kConfigure, declare.name()).status());
      return check_dead_letter_exchange(catalog, user, vhost, declare);
    }
    case v1::Request::kQueueDelete:
      return rights.queue(Right::kConfigure, request.queue_delete().name()).status();
    case v1::Request::kBind:
      SEGUE_RETURN_IF_ERROR(check_binding(catalog, user, vhost, request.bind()));
      return check_exchange_binding(catalog, user, vhost, request.bind());
    case v1::Request::kUnbind:
      // An MQTT client may end a subscription to which it has lost the right.
      if (user.dialect().uses_internal_queues)
        return rights.queue(Right::kWrite, request.unbind().queue()).status();
      return check_binding(catalog, user, vhost, request.unbind());
    case v1::Request::kQueuePurge:
      return rights.queue(Right::kRead, request.queue_purge().name()).status();
    case v1::Request::kConsume:
      // Consuming from amq.reply-to needs no permission: it yields only the session's own replies.
      if (is_reply_queue(request.consume().queue())) return {};
      if (request.consume().displace()) rights.queue(Right::kConfigure, request.consume().queue());
      return rights.queue(Right::kRead, request.consume().queue()).status();
    case v1::Request::kGet:
      return rights.queue(Right::kRead, request.get().queue()).status();
    case v1::Request::kBrowse:
      if (user.may_use_internal(request.browse().queue())) return {};
      return rights.queue(Right::kRead, request.browse().queue()).status();
    case v1::Request::kCancelDelayed:
      return rights.queue(Right::kRead, request.cancel_delayed().queue()).status();
    case v1::Request::kRemoveMessage:
      return rights.queue(Right::kRead, request.remove_message().queue()).status();
    case v1::Request::kTakeMessages:
      return rights.queue(Right::kRead, request.take_messages().queue()).status();
    case v1::Request::kCancelJob:
      return rights.queue(Right::kRead, request.cancel_job().queue()).status();
    case v1::Request::kChangePosition:
      return rights.queue(Right::kRead, request.change_position().queue()).status();
    case v1::Request::kTrace:
      return rights.role(kMonitoringTag, "tracing messages");
    case v1::Request::kExplainRoute:
      return rights.inspect_exchange(request.explain_route().exchange());
    case v1::Request::kReadHistory: {
      const std::string& queue = request.read_history().subject().queue();
      return queue.empty() ? Status() : rights.inspect_queue(queue);
    }
    case v1::Request::kListPublishers: {
      const v1::ListPublishers& list = request.list_publishers();
      return list.has_queue() ? rights.inspect_queue(list.queue())
                              : rights.inspect_exchange(list.exchange());
    }
    case v1::Request::kSetPolicy:
    case v1::Request::kDeletePolicy:
      if (request.set_policy().is_operator() || request.delete_policy().is_operator()) {
        return rights.administrator("changing operator policies");
      }
      if (user.has_role(kAdministratorTag)) return {};
      SEGUE_RETURN_IF_ERROR(check_vhost_access(users, principal, vhost));
      return rights.role(kPolicymakerTag, "changing policies");
    case v1::Request::kVhostDeclare:
    case v1::Request::kVhostDelete:
      return rights.administrator("changing virtual hosts");
    case v1::Request::kSetUser:
      if (changes_own_password(user, request.set_user())) return {};
      [[fallthrough]];
    case v1::Request::kDeleteUser:
    case v1::Request::kListUsers:
    case v1::Request::kSetPermission:
    case v1::Request::kDeletePermission:
      return rights.administrator("managing users and permissions");
    case v1::Request::kShardStatus:
      return rights.role(kMonitoringTag, "reading the status of shards");
    case v1::Request::kChangeCluster:
    case v1::Request::kOverridePlacement:
      return rights.administrator("managing nodes and shards");
    case v1::Request::kNodeBackup:
      return rights.administrator("backing up a node");
    case v1::Request::kCollectGarbage: {
      const v1::CollectGarbage& collect = request.collect_garbage();
      if (collect.action() != v1::CollectGarbage::ACTION_STATUS) {
        return rights.administrator("controlling garbage collection");
      }
      return collect.queue().empty() ? Status() : rights.inspect_queue(collect.queue());
    }
    case v1::Request::kQueueStatus:
      return rights.inspect_queue(request.queue_status().name());
    case v1::Request::kListSegments:
      return rights.inspect_queue(request.list_segments().queue());
    // These affect only the session's own consumers.
    case v1::Request::kCancel:
    case v1::Request::kQos:
    // These return only the objects that Visibility allows.
    case v1::Request::kListQueues:
    case v1::Request::kListAttention:
    case v1::Request::kListExchanges:
    case v1::Request::kListExchangeRates:
    case v1::Request::kListBindings:
    case v1::Request::kListPolicies:
    case v1::Request::kListVhosts:
    // These cover only the user's own sessions, unless the user has a role. See SessionRequests.
    case v1::Request::kListSessions:
    case v1::Request::kCloseSession:
    case v1::Request::kListConsumers:
    // This reveals no more than a publish would.
    case v1::Request::kCheckPublish:
    // This reveals no more than sending the request would.
    case v1::Request::kCheckAccess:
    // Health checks need the cluster's status, which names no user's objects.
    case v1::Request::kClusterStatus:
    case v1::Request::OPERATION_NOT_SET:
      return {};
  }
  return rights.administrator("this operation");
}

}  // namespace segue::router
