#include "router/protocols/amqp/topology.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/utf8.h"
#include "common/names/reply_queue.h"
#include "common/routing/exchange_router.h"
#include "common/rules/catalog_checks.h"
#include "router/base/errors.h"
#include "router/protocols/amqp/consumers.h"
#include "router/rabbitmq/fields.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp {

namespace {

Result<std::string> text_field(const Method& method, std::string_view field) {
  const std::string_view text = method.bytes(field);
  if (is_utf8(text)) return std::string(text);
  return Status(Code::kPreconditionFailed,
                fmt::format("the {} {} is not UTF-8", field, in_quotes(text)));
}

Result<std::string> name_field(const Method& method, std::string_view field) {
  SEGUE_ASSIGN_OR_RETURN(name, text_field(method, field));
  std::erase_if(name, [](char letter) { return letter == '\r' || letter == '\n'; });
  return name;
}

Status default_exchange_refused() {
  return Status(Code::kAccessRefused, "operation not permitted on the default exchange");
}

/// Returns RabbitMQ's name for a flag that `declare` gives a stream, which cannot have it. Returns
/// nothing otherwise.
std::string_view invalid_stream_flag(const Method& declare) {
  rabbitmq::Fields arguments;
  if (!rabbitmq::read_table(declare.bytes("arguments"), arguments) ||
      arguments["x-queue-type"].string_value() != "stream")
    return {};
  if (declare.flag("auto-delete")) return "auto-delete";
  if (declare.flag("exclusive")) return "exclusive-owner";
  return declare.flag("durable") ? "" : "non-durable";
}

std::uint64_t as_long(std::uint64_t count) {
  return std::min<std::uint64_t>(count, UINT32_MAX);
}

}  // namespace

Result<std::string> Topology::queue_of(const Method& method) const {
  SEGUE_ASSIGN_OR_RETURN(name, name_field(method, "queue"));
  if (!name.empty()) return name;
  if (last_queue_.empty()) return Status(Code::kNotFound, "no previously declared queue");
  return last_queue_;
}

std::optional<Status> Topology::declare_reply_address(const Method& method) {
  if (method.id() != MethodId::kQueueDeclare) return std::nullopt;
  const std::string_view name = method.bytes("queue");
  if (!is_reply_queue(name) && !name.starts_with(kReplyAddressPrefix)) return std::nullopt;
  const std::string& vhost = context_.vhost;
  if (!is_reply_queue(name) && context_.find_queue(addressed_queue(name)) == nullptr) {
    return Status(Code::kNotFound,
                  fmt::format("no queue {} in vhost {}", in_quotes(name), in_quotes(vhost)));
  }
  if (!method.no_wait()) context_.output.method(channel_, MethodId::kQueueDeclareOk, {name, 0, 1});
  return Status();
}

Status Topology::declare_exchange(const Method& method, v1::ExchangeDeclare& declare) const {
  SEGUE_ASSIGN_OR_RETURN(name, name_field(method, "exchange"));
  declare.set_name(name);
  declare.set_passive(method.flag("passive"));
  declare.set_type(printable(method.bytes("type")));
  declare.set_durable(method.flag("durable"));
  declare.set_auto_delete(method.flag("auto-delete"));
  declare.set_internal(method.flag("internal"));
  declare.set_ignore_unknown_arguments(true);
  SEGUE_RETURN_IF_ERROR(
      rabbitmq::read_table(method.bytes("arguments"), *declare.mutable_arguments()));
  if (!declare.passive() && declare.type() != kDelayedExchangeType &&
      !check_exchange_type(declare.type(), {})) {
    return Status(Code::kPreconditionFailed,
                  "unknown exchange type " + quoted_name(declare.type()));
  }
  return name.empty() ? default_exchange_refused() : Status();
}

Status Topology::declare_queue(const Method& method, v1::QueueDeclare& declare) const {
  declare.set_passive(method.flag("passive"));
  SEGUE_ASSIGN_OR_RETURN(name, declare.passive() ? queue_of(method) : name_field(method, "queue"));
  declare.set_name(name);
  // RabbitMQ ignores `durable` when it compares exclusive queues.
  const v1::QueueDefinition* const current = context_.find_queue(name);
  declare.set_durable(current != nullptr && current->exclusive() ? current->durable()
                                                                 : method.flag("durable"));
  declare.set_exclusive(method.flag("exclusive"));
  declare.set_auto_delete(method.flag("auto-delete"));
  declare.set_ignore_unknown_arguments(true);
  return rabbitmq::read_table(method.bytes("arguments"), *declare.mutable_arguments());
}

template <typename Binding>
Status Topology::read_binding(const Method& method, Binding& binding) const {
  const bool to_queue = class_of(method.id()) == class_of(MethodId::kQueueBind);
  SEGUE_ASSIGN_OR_RETURN(target, to_queue ? queue_of(method) : name_field(method, "destination"));
  SEGUE_ASSIGN_OR_RETURN(source, name_field(method, to_queue ? "exchange" : "source"));
  SEGUE_ASSIGN_OR_RETURN(key, text_field(method, "routing-key"));
  if (source.empty() || target.empty()) return default_exchange_refused();
  binding.set_exchange(source);
  *(to_queue ? binding.mutable_queue() : binding.mutable_to_exchange()) = target;
  binding.set_routing_key(to_queue && key.empty() && method.bytes("queue").empty() ? target : key);
  return rabbitmq::read_table(method.bytes("arguments"), *binding.mutable_arguments());
}

Status Topology::make_request(const Method& method, v1::Request& request) const {
  switch (method.id()) {
    case MethodId::kExchangeDeclare:
      return declare_exchange(method, *request.mutable_exchange_declare());
    case MethodId::kExchangeDelete: {
      SEGUE_ASSIGN_OR_RETURN(name, name_field(method, "exchange"));
      request.mutable_exchange_delete()->set_name(name);
      request.mutable_exchange_delete()->set_if_unused(method.flag("if-unused"));
      return {};
    }
    case MethodId::kQueueDeclare:
      return declare_queue(method, *request.mutable_queue_declare());
    case MethodId::kQueuePurge: {
      SEGUE_ASSIGN_OR_RETURN(name, queue_of(method));
      request.mutable_queue_purge()->set_name(name);
      return {};
    }
    case MethodId::kQueueDelete: {
      SEGUE_ASSIGN_OR_RETURN(name, queue_of(method));
      request.mutable_queue_delete()->set_name(name);
      // RabbitMQ reports no consumers for a stream, so it always counts as unused.
      request.mutable_queue_delete()->set_if_unused(method.flag("if-unused") &&
                                                    !names_stream(context_, name));
      request.mutable_queue_delete()->set_if_empty(method.flag("if-empty"));
      return {};
    }
    case MethodId::kExchangeBind:
    case MethodId::kQueueBind:
      return read_binding(method, *request.mutable_bind());
    default:
      return read_binding(method, *request.mutable_unbind());
  }
}

Status Topology::refine_error(const Method& method, Status error) const {
  const std::string_view vhost = context_.vhost;
  const auto starting_with = [&](Code code, const std::string& text) {
    return Status(code, text + "; " + error.message());
  };
  if (method.id() == MethodId::kQueuePurge && error.code() == Code::kNotImplemented) {
    return starting_with(error.code(), rabbitmq::unsupported_by_stream_text(
                                           "queue.purge", method.bytes("queue"), vhost));
  }
  if (method.id() == MethodId::kExchangeDelete && error.code() == Code::kAccessRefused &&
      method.bytes("exchange").starts_with("amq.")) {
    return starting_with(error.code(),
                         fmt::format("deletion of system exchange {} in vhost {} not allowed",
                                     quoted_name(method.bytes("exchange")), quoted_name(vhost)));
  }
  if (method.id() != MethodId::kQueueDeclare) return error;
  const std::string_view queue = method.bytes("queue");
  // Reaching the limit on queues closes only the channel.
  if (error.code() == Code::kResourceError) {
    const v1::VhostDefinition* const limits =
        context_.services.catalog.state().find_vhost(context_.vhost);
    if (limits == nullptr || !limits->has_max_queues())
      return Status(Code::kPreconditionFailed, error.message());
    return starting_with(Code::kPreconditionFailed,
                         rabbitmq::queue_limit_text(queue, vhost, limits->max_queues()));
  }
  if (error.code() != Code::kPreconditionFailed) return error;
  const v1::QueueDefinition* const current = context_.find_queue(method.bytes("queue"));
  if (const std::string_view flag = invalid_stream_flag(method);
      current == nullptr && !flag.empty()) {
    return starting_with(error.code(), rabbitmq::invalid_property_text(flag, queue, vhost));
  }
  if (current == nullptr || current->exclusive() == method.flag("exclusive")) return error;
  const Status locked = with_cause(Status(Code::kResourceLocked, error.message()),
                                   Cause::EXCLUSIVE_QUEUE, {"queue " + quoted_name(queue)});
  return rabbitmq::translate_error(make_error(locked, {}), context_.vhost);
}

void Topology::on_reply(const Method& method, const v1::Reply& reply) {
  const v1::QueueDeclareOk& declared = reply.queue_declare_ok();
  if (reply.has_queue_declare_ok()) last_queue_ = declared.name();
  if (declared.created() && context_.services.config.replication.factor <= 1 &&
      reports_delivery_count(context_, declared.name())) {
    context_.services.log.warn(
        "quorum_queue_not_replicated",
        {{"queue", declared.name()},
         {"advice", "the queue has one copy; set replication.factor to replicate all queues"}});
  }
  if (method.no_wait()) return;
  FrameWriter& output = context_.output;
  switch (method.id()) {
    case MethodId::kQueueDeclare:
      return output.method(channel_, MethodId::kQueueDeclareOk,
                           {declared.name(), as_long(declared.ready()),
                            names_stream(context_, declared.name()) ? 0 : declared.consumers()});
    case MethodId::kQueuePurge:
      return output.method(channel_, MethodId::kQueuePurgeOk,
                           {as_long(reply.queue_purge_ok().messages())});
    case MethodId::kQueueDelete:
      return output.method(
          channel_, MethodId::kQueueDeleteOk,
          {reply.queue_delete_ok().stream() ? 0 : as_long(reply.queue_delete_ok().messages())});
    case MethodId::kExchangeUnbind:
      return output.method(channel_, MethodId::kExchangeUnbindOk);
    default:
      // The remaining replies have no fields, and their ids follow those of their requests.
      return output.method(channel_, MethodId{static_cast<std::uint32_t>(method.id()) + 1});
  }
}

}  // namespace segue::router::amqp
