#include "common/rules/catalog_rules.h"

#include <fmt/format.h>
#include <google/protobuf/io/coded_stream.h>

#include <string_view>
#include <unordered_map>
#include <unordered_set>

#include "common/base/sharding.h"
#include "common/catalog/catalog_memory.h"
#include "common/names/mqtt_names.h"
#include "common/proto_helpers/error_cause.h"
#include "common/routing/exchange_router.h"
#include "common/rules/balance_rules.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/member_rules.h"
#include "common/rules/partition_rules.h"
#include "common/rules/placement_rules.h"
#include "common/rules/policy_rules.h"
#include "common/rules/user_rules.h"
#include "common/rules/vhost_rules.h"
#include "common/text/number_format.h"

namespace segue {
namespace {

Status access_refused(std::string text) {
  return Status(Code::kAccessRefused, std::move(text));
}

Status missing_object(const char* kind, const std::string& name, const char* advice = "") {
  const std::string object = fmt::format("{} {}", kind, quoted_name(name));
  return with_cause(Status(Code::kNotFound, "there is no " + object + advice),
                    Cause::NO_SUCH_OBJECT, {object});
}

bool is_reserved(const std::string& name) {
  return std::string_view(name).starts_with(kReservedNamePrefix);
}

Status check_vhost(const CatalogState& state, const std::string& vhost) {
  return state.find_vhost(vhost) != nullptr ? Status() : no_such_vhost(vhost);
}

Status not_the_default_exchange(const std::string& name) {
  if (!name.empty()) return {};
  return with_cause(access_refused("the default exchange cannot be declared, deleted or bound: "
                                   "every queue is bound to it by its name"),
                    Cause::DEFAULT_EXCHANGE);
}

Status not_reserved(const char* kind, const std::string& name) {
  if (!is_reserved(name)) return {};
  return with_cause(access_refused(fmt::format("{} {}: names that begin with 'amq.' are reserved",
                                               kind, quoted_name(name))),
                    Cause::RESERVED_NAME, {kind, quoted_name(name)});
}

bool is_internal(const v1::SessionOwner& asker) {
  return asker.router_id().empty() && asker.router_incarnation() == 0 && asker.session_id() == 0;
}

bool is_same_session(const v1::SessionOwner& a, const v1::SessionOwner& b) {
  return a.router_id() == b.router_id() && a.router_incarnation() == b.router_incarnation() &&
         a.session_id() == b.session_id();
}

/// Allows access to an exclusive queue only for its owning session and for internal operations.
Status check_owner(const v1::QueueDefinition& queue, const v1::SessionOwner& asker) {
  if (!queue.exclusive() || is_internal(asker) || is_same_session(queue.owner(), asker)) return {};
  const std::string object = "queue " + quoted_name(queue.name());
  const std::string text =
      object +
      " is exclusive to another session; use another name, or wait until that session ends";
  return with_cause(Status(Code::kResourceLocked, text), Cause::EXCLUSIVE_QUEUE, {object});
}

Status check_exchange_exists(const CatalogState& state, const std::string& vhost,
                             const std::string& name) {
  if (state.find_exchange(vhost, name) != nullptr) return {};
  return missing_object("exchange", name, "; declare it first");
}

/// Computes a cascading delete: an object's bindings and, recursively, the auto-delete exchanges
/// that lose their last outgoing binding.
class Deletion {
 public:
  Deletion(const CatalogState& state, const std::string& vhost,
           std::vector<v1::CatalogChange>& changes)
      : state_(state), vhost_(vhost), changes_(changes) {}

  void binding(std::uint64_t number) {
    if (!gone_.insert(number).second) return;
    changes_.emplace_back().set_binding_deleted(number);
    const std::string& source = state_.find_binding(number)->exchange();
    const auto [remaining, added] = remaining_.try_emplace(source);
    if (added) remaining->second = state_.bindings_from(vhost_, source).size();
    if (--remaining->second == 0) unbound_.push_back(source);
  }

  void exchange(const v1::ExchangeDefinition& exchange) {
    deleted_.insert(exchange.name());
    for (const std::uint64_t number : state_.bindings_from(vhost_, exchange.name())) {
      binding(number);
    }
    for (const std::uint64_t number : state_.bindings_to_exchange(vhost_, exchange.name())) {
      binding(number);
    }
    v1::ExchangeKey* key = changes_.emplace_back().mutable_exchange_deleted();
    key->set_vhost(exchange.vhost());
    key->set_name(exchange.name());
  }

  /// Deletes the auto-delete exchanges that have no outgoing bindings left. Call it after all calls
  /// to binding() and exchange().
  void cascade_auto_delete() {
    while (!unbound_.empty()) {
      const v1::ExchangeDefinition* const source = state_.find_exchange(vhost_, unbound_.back());
      unbound_.pop_back();
      if (source != nullptr && source->auto_delete() && !deleted_.contains(source->name())) {
        exchange(*source);
      }
    }
  }

 private:
  const CatalogState& state_;
  const std::string vhost_;
  std::vector<v1::CatalogChange>& changes_;
  std::unordered_set<std::uint64_t> gone_;
  // The following members refer to the names of exchanges in `state_`.
  std::unordered_set<std::string_view> deleted_;
  std::unordered_map<std::string_view, std::size_t> remaining_;  // outgoing bindings not in `gone_`
  std::vector<std::string_view> unbound_;                        // `remaining_` has reached 0
};

Status declare_exchange(const CatalogState& state, const v1::DeclareExchangeOp& operation,
                        CatalogDecision& decision) {
  v1::ExchangeDefinition wanted = operation.exchange();
  if (wanted.vhost().empty()) wanted.set_vhost(std::string(kDefaultVhost));
  decision.entity = wanted.name();
  SEGUE_RETURN_IF_ERROR(not_the_default_exchange(wanted.name()));
  SEGUE_RETURN_IF_ERROR(check_vhost(state, wanted.vhost()));
  if (operation.passive()) return check_exchange_exists(state, wanted.vhost(), wanted.name());
  const v1::ExchangeDefinition* current = state.find_exchange(wanted.vhost(), wanted.name());
  if (current == nullptr) SEGUE_RETURN_IF_ERROR(not_reserved("exchange", wanted.name()));
  const bool lenient = operation.ignore_unknown_arguments();
  // RabbitMQ validates the arguments only of a new exchange.
  if (current == nullptr || !lenient) SEGUE_RETURN_IF_ERROR(check_exchange(wanted, lenient));
  if (current != nullptr) return check_same(*current, wanted, lenient);
  decision.created = true;
  *decision.changes.emplace_back().mutable_exchange_created() = std::move(wanted);
  return {};
}

Status delete_exchange(const CatalogState& state, const v1::DeleteExchangeOp& operation,
                       CatalogDecision& decision) {
  const std::string vhost =
      operation.vhost().empty() ? std::string(kDefaultVhost) : operation.vhost();
  decision.entity = operation.name();
  SEGUE_RETURN_IF_ERROR(not_the_default_exchange(operation.name()));
  SEGUE_RETURN_IF_ERROR(not_reserved("exchange", operation.name()));
  const v1::ExchangeDefinition* exchange = state.find_exchange(vhost, operation.name());
  if (exchange == nullptr) return {};
  const std::set<std::uint64_t>& bindings = state.bindings_from(vhost, operation.name());
  if (operation.if_unused() && !bindings.empty()) {
    const std::string object = "exchange " + quoted_name(operation.name());
    const std::string text = object + " is in use: it has " + counted(bindings.size(), "binding");
    return with_cause(Status(Code::kPreconditionFailed, text), Cause::IN_USE, {object});
  }
  Deletion deletion(state, vhost, decision.changes);
  deletion.exchange(*exchange);
  deletion.cascade_auto_delete();
  return {};
}

Status delete_queue(const CatalogState& state, const v1::DeleteQueueOp& operation,
                    const v1::SessionOwner& asker, CatalogDecision& decision) {
  const std::string vhost =
      operation.vhost().empty() ? std::string(kDefaultVhost) : operation.vhost();
  decision.entity = operation.name();
  const v1::QueueDefinition* queue = state.find_queue(vhost, operation.name());
  if (queue == nullptr || (operation.id() != 0 && queue->id() != operation.id())) return {};
  SEGUE_RETURN_IF_ERROR(check_owner(*queue, asker));
  decision.queue = *queue;
  decision.changes = CatalogRules::deletion(state, *queue);
  return {};
}

/// Validates a binding's destination queue or exchange. `must_exist` is false for an unbind, which
/// accepts a missing destination.
Status check_destination(const CatalogState& state, const v1::BindingDefinition& binding,
                         const v1::SessionOwner& asker, bool must_exist) {
  if (!binding.queue().empty() && !binding.to_exchange().empty()) {
    return Status(
        Code::kPreconditionFailed,
        fmt::format(
            "a binding needs exactly one destination, but both queue {} and exchange {} are set",
            quoted_name(binding.queue()), quoted_name(binding.to_exchange())));
  }
  if (!binding.to_exchange().empty()) {
    return must_exist ? check_exchange_exists(state, binding.vhost(), binding.to_exchange())
                      : Status();
  }
  const v1::QueueDefinition* queue = state.find_queue(binding.vhost(), binding.queue());
  if (queue != nullptr) return check_owner(*queue, asker);
  if (!must_exist) return {};
  return missing_object("queue", binding.queue(), "; declare it first");
}

Status bind(const CatalogState& state, v1::BindingDefinition binding, const v1::SessionOwner& asker,
            CatalogDecision& decision) {
  if (binding.vhost().empty()) binding.set_vhost(std::string(kDefaultVhost));
  decision.entity = binding.exchange();
  SEGUE_RETURN_IF_ERROR(not_the_default_exchange(binding.exchange()));
  SEGUE_RETURN_IF_ERROR(check_exchange_exists(state, binding.vhost(), binding.exchange()));
  const v1::ExchangeDefinition* exchange = state.find_exchange(binding.vhost(), binding.exchange());
  decision.entity = binding.to_exchange().empty() ? binding.queue() : binding.to_exchange();
  SEGUE_RETURN_IF_ERROR(check_destination(state, binding, asker, true));
  SEGUE_RETURN_IF_ERROR(
      check_binding(std::string(routing_type(exchange->type(), exchange->arguments())), binding));
  if (state.find_binding(binding) != nullptr) return {};
  decision.created = true;
  binding.set_number(state.next_binding_number());
  *decision.changes.emplace_back().mutable_binding_created() = std::move(binding);
  return {};
}

Status unbind(const CatalogState& state, v1::BindingDefinition like, const v1::SessionOwner& asker,
              CatalogDecision& decision) {
  if (like.vhost().empty()) like.set_vhost(std::string(kDefaultVhost));
  decision.entity = like.to_exchange().empty() ? like.queue() : like.to_exchange();
  SEGUE_RETURN_IF_ERROR(not_the_default_exchange(like.exchange()));
  SEGUE_RETURN_IF_ERROR(check_destination(state, like, asker, false));
  const v1::BindingDefinition* binding = state.find_binding(like);
  if (binding == nullptr) return {};
  Deletion deletion(state, like.vhost(), decision.changes);
  deletion.binding(binding->number());
  deletion.cascade_auto_delete();
  return {};
}

/// Gives an internal queue its fixed settings. Routers let only MQTT sessions declare one.
void define_internal_queue(v1::QueueDefinition& queue) {
  queue.set_durable(true);
  queue.set_exclusive(false);
  queue.set_auto_delete(false);
  Arguments& arguments = *queue.mutable_arguments();
  arguments.clear();
  arguments[std::string(kQueueType.name)].set_string_value(std::string(kClassicType));
  arguments[std::string(kLastValue.name)].set_bool_value(true);
  arguments[std::string(kKeySource.name)].set_string_value("routing-key");
}

/// The router chooses the shard of an exclusive queue, because it knows which nodes it reaches.
ShardId shard_for_new_queue(const CatalogState& state, const v1::QueueDefinition& queue) {
  if (queue.exclusive() && queue.shard() < state.shard_count())
    return ShardId(static_cast<std::uint16_t>(queue.shard()));
  return shard_of(queue.vhost(), queue.name(), state.shard_count());
}

/// Updates the arguments of `decision.queue`, unless they are the same.
void replace_arguments(Arguments arguments, CatalogDecision& decision) {
  if (canonical_arguments(decision.queue.arguments()) == canonical_arguments(arguments)) return;
  *decision.queue.mutable_arguments() = std::move(arguments);
  decision.updated = true;
  *decision.changes.emplace_back().mutable_queue_updated() = decision.queue;
}

/// Returns the virtual host in which the operation creates an object, or an empty string.
std::string target_vhost(const v1::CatalogOperation& operation) {
  switch (operation.kind_case()) {
    case v1::CatalogOperation::kDeclareExchange:
      return operation.declare_exchange().exchange().vhost();
    case v1::CatalogOperation::kDeclareQueue:
      return operation.declare_queue().queue().vhost();
    case v1::CatalogOperation::kBind:
      return operation.bind().vhost();
    case v1::CatalogOperation::kSetPolicy:
      return operation.set_policy().vhost();
    case v1::CatalogOperation::kDeclareVhost:
      return operation.declare_vhost().vhost().name();
    case v1::CatalogOperation::kSetPermission:
      return operation.set_permission().vhost();
    default:
      return "";
  }
}

/// Rejects the creation of objects in a virtual host that is being deleted.
Status check_open(const CatalogState& state, const v1::CatalogOperation& operation) {
  const std::string name = target_vhost(operation);
  const v1::VhostDefinition* const vhost = state.find_vhost(name);
  if (vhost == nullptr || !vhost->closing()) return {};
  const bool again = operation.kind_case() == v1::CatalogOperation::kDeclareVhost;
  return Status(
      again ? Code::kPreconditionFailed : Code::kNotFound,
      fmt::format("virtual host {} is being deleted; wait until it is gone (segue vhost list){}",
                  quoted_name(name),
                  again ? "" : ", then create it again, or use another virtual host"));
}

}  // namespace

Status check_nesting(const v1::CatalogOperation& operation) {
  // Protobuf parses 100 levels, of which the enclosing messages need a few. A table takes three
  // levels, and an array two.
  constexpr int kMaxOperationNesting = 80;
  // Do not spend time on arguments that are far too large for any object.
  if (operation.has_declare_queue() || operation.has_declare_exchange() || operation.has_bind() ||
      operation.has_unbind()) {
    if (const std::size_t size = operation.ByteSizeLong(); size > 8 * kMaxArgumentBytes) {
      return Status(Code::kPreconditionFailed,
                    fmt::format("the request has {} bytes; the limit is {} for arguments, and {} "
                                "for each name",
                                size, kMaxArgumentBytes, kMaxNameBytes));
    }
  }
  const std::string bytes = operation.SerializeAsString();
  const auto parses = [&bytes](int levels) {
    google::protobuf::io::CodedInputStream input(
        reinterpret_cast<const std::uint8_t*>(bytes.data()), static_cast<int>(bytes.size()));
    input.SetRecursionLimit(levels);
    return v1::CatalogOperation().ParseFromCodedStream(&input);
  };
  if (parses(kMaxOperationNesting)) return {};
  // An operation that was read from a file has not been parsed yet, so it can have this fault too.
  if (!parses(10 * kMaxOperationNesting))
    return Status(Code::kPreconditionFailed, "a name or value is not valid UTF-8");
  return Status(Code::kPreconditionFailed,
                "the arguments are nested too deeply; use at most 24 levels of tables and arrays");
}

CatalogDecision CatalogRules::decide(const CatalogState& state,
                                     const v1::CatalogOperation& operation, CatalogLimits limits) {
  if (limits.memory_shortage.empty()) limits.memory_shortage = operation.memory_shortage();
  if (!operation.asker().router_id().empty()) refusing_ = operation.refusing_nodes();
  CatalogDecision decision;
  decision.status = dispatch(state, operation, decision);
  for (v1::CatalogChange& change : decision.changes) {
    Status room = check_quotas(state, limits, operation, change);
    // A policy's partitions must not make a declare fail. The queue is split once there is room.
    if (!room && is_partitioned(change.queue_created()) &&
        !number_of(change.queue_created(), kPartitions)) {
      decision.queue.clear_partitions();
      decision.queue.clear_key_source();
      *change.mutable_queue_created() = decision.queue;
      room = check_quotas(state, limits, operation, change);
    }
    if (!room) {
      CatalogDecision refused;
      refused.status = std::move(room);
      refused.entity = std::move(decision.entity);
      refused.matching_work = decision.matching_work + static_cast<std::int64_t>(memory_of(change));
      return refused;
    }
  }
  return decision;
}

Status CatalogRules::dispatch(const CatalogState& state, const v1::CatalogOperation& operation,
                              CatalogDecision& decision) {
  SEGUE_RETURN_IF_ERROR(check_nesting(operation));
  if (Status open = check_open(state, operation); !open) {
    decision.entity = target_vhost(operation);
    return open;
  }
  switch (operation.kind_case()) {
    case v1::CatalogOperation::kDeclareExchange:
      return declare_exchange(state, operation.declare_exchange(), decision);
    case v1::CatalogOperation::kDeleteExchange:
      return delete_exchange(state, operation.delete_exchange(), decision);
    case v1::CatalogOperation::kDeclareQueue:
      return declare_queue(state, operation.declare_queue(), operation.asker(), decision);
    case v1::CatalogOperation::kDeleteQueue:
      return delete_queue(state, operation.delete_queue(), operation.asker(), decision);
    case v1::CatalogOperation::kBind:
      return bind(state, operation.bind(), operation.asker(), decision);
    case v1::CatalogOperation::kUnbind:
      return unbind(state, operation.unbind(), operation.asker(), decision);
    case v1::CatalogOperation::kSetPolicy:
      return decide_set_policy(state, operation.set_policy(), decision);
    case v1::CatalogOperation::kDeletePolicy:
      decide_delete_policy(state, operation.delete_policy(), decision);
      return {};
    case v1::CatalogOperation::kDeclareVhost:
      return decide_declare_vhost(state, operation.declare_vhost(), decision);
    case v1::CatalogOperation::kDeleteVhost:
      return decide_delete_vhost(state, operation.delete_vhost(), decision);
    case v1::CatalogOperation::kSetUser:
      return decide_set_user(state, operation.set_user(), decision);
    case v1::CatalogOperation::kDeleteUser:
      return decide_delete_user(state, operation.delete_user(), decision);
    case v1::CatalogOperation::kSetPermission:
      return decide_set_permission(state, operation.set_permission(), decision);
    case v1::CatalogOperation::kDeletePermission:
      decide_delete_permission(state, operation.delete_permission(), decision);
      return {};
    case v1::CatalogOperation::kSwapPlacement:
      return decide_swap_placement(state, operation.swap_placement(), decision);
    case v1::CatalogOperation::kChangeCluster:
      return change_cluster(state, operation.change_cluster(), decision);
    case v1::CatalogOperation::kRouterGone:
      return remove_gone_router(state, operation.router_gone(), decision.changes);
    case v1::CatalogOperation::kPartition:
      decide_partition(state, operation.partition(), refusing_, decision);
      return {};
    case v1::CatalogOperation::kBarrier:
      return {};
    case v1::CatalogOperation::KIND_NOT_SET:
      break;
  }
  return Status(Code::kNotImplemented,
                "unknown catalog operation; check that all processes run the same version");
}

Status CatalogRules::change_cluster(const CatalogState& state, const v1::ChangeClusterOp& operation,
                                    CatalogDecision& decision) {
  // The round's reports may be older than the operator's change, or than a backup that it
  // announces.
  if (operation.is_automatic() && is_just_after(operator_change_ms_, operation)) return {};
  if (!operation.is_automatic() && !operation.change().dry_run())
    operator_change_ms_ = operation.now_ms();
  return decide_change_cluster(state, operation, refusing_, decision);
}

Status CatalogRules::declare_queue(const CatalogState& state, const v1::DeclareQueueOp& operation,
                                   const v1::SessionOwner& asker, CatalogDecision& decision) {
  v1::QueueDefinition wanted = operation.queue();
  if (wanted.vhost().empty()) wanted.set_vhost(std::string(kDefaultVhost));
  decision.entity = wanted.name();
  SEGUE_RETURN_IF_ERROR(check_vhost(state, wanted.vhost()));
  const v1::QueueDefinition* current = state.find_queue(wanted.vhost(), wanted.name());
  if (current != nullptr) SEGUE_RETURN_IF_ERROR(check_owner(*current, asker));
  if (operation.passive() || operation.has_paused()) {
    if (current == nullptr) return missing_object("queue", wanted.name());
    decision.queue = *current;
    if (operation.passive()) return {};
    Arguments arguments = current->arguments();
    if (operation.paused()) {
      arguments[std::string(kPaused.name)].set_bool_value(true);
    } else {
      arguments.erase(std::string(kPaused.name));
    }
    replace_arguments(std::move(arguments), decision);
    return {};
  }
  if (wanted.name().empty()) {
    wanted.set_name(new_queue_name(state, wanted.vhost()));
    decision.entity = wanted.name();
  } else if (is_internal_queue(wanted.name())) {
    define_internal_queue(wanted);
  } else if (current == nullptr && is_reserved(wanted.name())) {
    return not_reserved("queue", wanted.name());
  }
  // A change of the default type must not break the declares of the existing classic queues.
  if ((current == nullptr || is_quorum(*current)) &&
      defaults_to_quorum(wanted, *state.find_vhost(wanted.vhost()))) {
    (*wanted.mutable_arguments())[std::string(kQueueType.name)].set_string_value(
        std::string(kQuorumType));
  }
  if (current != nullptr) wanted = without_stored_faults(std::move(wanted), *current);
  SEGUE_RETURN_IF_ERROR(check_queue(wanted, operation.ignore_unknown_arguments()));
  if (current != nullptr) return redeclare(*current, wanted, operation, decision);
  SEGUE_RETURN_IF_ERROR(check_order_arguments(wanted));
  if (state.next_queue_id() + kMaxPartitions >= kQueueIdLimit) {
    return Status(Code::kResourceError,
                  fmt::format("the cluster has used up its {} queue numbers", kQueueIdLimit));
  }
  wanted.set_id(state.next_queue_id());
  wanted.set_shard(shard_for_new_queue(state, wanted).value);
  wanted.set_default_delivery_limit(is_quorum(wanted));
  wanted.clear_owner();
  wanted.clear_partitions();
  wanted.clear_partition_of();
  wanted.clear_had_exclusive_consumer();
  decision.matching_work = add_first_partitions(state, refusing_, wanted);
  if (wanted.exclusive()) *wanted.mutable_owner() = asker;
  decision.created = true;
  decision.queue = wanted;
  *decision.changes.emplace_back().mutable_queue_created() = std::move(wanted);
  return {};
}

Status CatalogRules::redeclare(const v1::QueueDefinition& current,
                               const v1::QueueDefinition& wanted,
                               const v1::DeclareQueueOp& operation, CatalogDecision& decision) {
  const bool update = operation.update();
  SEGUE_RETURN_IF_ERROR(update ? check_update(current, wanted)
                               : check_same(current, wanted, operation.ignore_unknown_arguments()));
  decision.queue = current;
  if (!update) return {};
  Arguments arguments = wanted.arguments();
  // Only an explicit value ends a pause.
  if (const v1::FieldValue* paused = value_of(current, kPaused))
    arguments.insert({std::string(kPaused.name), *paused});
  // An import adds "no limit", and omitting it counts as equal. So the author of an update cannot
  // know that the queue would get the default limit.
  if (is_quorum(current) && number_of(current, kDeliveryLimit) == kNoDeliveryLimit)
    arguments.insert({std::string(kDeliveryLimit.name), *value_of(current, kDeliveryLimit)});
  replace_arguments(std::move(arguments), decision);
  return {};
}

std::vector<v1::CatalogChange> CatalogRules::deletion(const CatalogState& state,
                                                      const v1::QueueDefinition& queue) {
  std::vector<v1::CatalogChange> changes;
  Deletion deletion(state, queue.vhost(), changes);
  for (const std::uint64_t number : state.bindings_to(queue.vhost(), queue.name())) {
    deletion.binding(number);
  }
  changes.emplace_back().set_queue_deleted(queue.id());
  deletion.cascade_auto_delete();
  return changes;
}

std::string CatalogRules::new_queue_name(const CatalogState& state, const std::string& vhost) {
  for (;;) {
    const std::uint64_t high = random_.next_u64();
    const std::uint64_t low = random_.next_u64();
    std::string name = fmt::format("{}{:016x}{:016x}", kGeneratedNamePrefix, high, low);
    if (state.find_queue(vhost, name) == nullptr) return name;
  }
}

}  // namespace segue
