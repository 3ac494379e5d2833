#include "router/protocols/amqp10/management_call.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/crypto/base64.h"
#include "common/json/objects/object_json.h"
#include "common/names/reply_queue.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "router/base/errors.h"
#include "router/base/url.h"
#include "router/protocols/amqp10/errors.h"
#include "router/rabbitmq/fields.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp10 {

namespace {

constexpr std::size_t kMaxListingBytes = 4 << 20;
// A small value takes about 50 times its encoded size, in each copy of the request.
constexpr std::size_t kMaxRequestValues = 4096;
constexpr int kMaxRequestDepth = 16;

Status bad_request(std::string text) {
  return Status(kInvalidField, std::move(text));
}

/// A binding's location holds its arguments, so that deleting it needs no lookup.
std::string location_of(const v1::BindingDescription& binding) {
  const bool to_queue = binding.to_exchange().empty();
  return fmt::format("/bindings/src={};{}={};key={};args={}", percent_encode(binding.exchange()),
                     to_queue ? "dstq" : "dste",
                     percent_encode(to_queue ? binding.queue() : binding.to_exchange()),
                     percent_encode(binding.routing_key()),
                     percent_encode(base64_encode(rabbitmq::table_content(binding.arguments()))));
}

bool fits_int(const rabbitmq::Fields::value_type& argument) {
  return argument.second.has_int_value() &&
         std::in_range<std::int32_t>(argument.second.int_value());
}

/// Appends a binding's map. With `narrow`, its integer arguments are ints instead of longs.
void append_binding(Encoder& to, const v1::BindingDescription& binding, bool narrow) {
  constexpr std::uint8_t kIntFormat = 0x71;
  const bool to_queue = binding.to_exchange().empty();
  to.map([&] {
    to.string("source").string(binding.exchange());
    to.string(to_queue ? "destination_queue" : "destination_exchange");
    to.string(to_queue ? binding.queue() : binding.to_exchange());
    to.string("binding_key").string(binding.routing_key());
    to.string("location").string(location_of(binding));
    to.string("arguments").map([&] {
      for (const auto& argument : binding.arguments()) {
        const auto number = static_cast<std::uint64_t>(argument.second.int_value());
        to.string(argument.first);
        if (narrow && fits_int(argument)) {
          to.fixed(kIntFormat, number, 4);
        } else {
          to.field(argument.second);
        }
      }
    });
  });
}

/// Converts an error of the session core. RabbitMQ words some of them differently in a management
/// response.
Status management_error(const v1::Request& request, const v1::Error& error,
                        std::string_view vhost) {
  const Status common = rabbitmq::translate_error(error, vhost);
  const v1::ErrorCause& cause = error.cause();
  const auto worded = [&](const std::string& object, std::string_view problem) {
    return Status(common.code(),
                  fmt::format("{} in vhost {}{}", object, quoted_name(vhost), problem));
  };
  if (cause.reason() == Cause::NO_SUCH_OBJECT && request.queue_declare().passive())
    return worded("queue " + quoted_name(request.queue_declare().name()), " not found");
  if (cause.reason() == Cause::RESERVED_NAME && cause.arguments_size() == 2)
    return worded(cause.arguments(0) + " " + cause.arguments(1),
                  " starts with reserved prefix 'amq.'");
  if (request.has_queue_purge() && common.code() == Code::kNotImplemented)
    return worded("purge not supported by queue " + quoted_name(request.queue_purge().name()),
                  "; " + common.message());
  return common;
}

}  // namespace

bool is_forbidden_name(const v1::ErrorCause& cause) {
  return cause.reason() == Cause::RESERVED_NAME || cause.reason() == Cause::DEFAULT_EXCHANGE;
}

/// Reads the entries of a request's map. A missing entry has its default. status() reports an entry
/// that has the wrong type or has not been read.
class ManagementCall::BodyReader {
 public:
  explicit BodyReader(const Value& body) : body_(body) {}

  bool flag(std::string_view key, bool otherwise = false) {
    const Value value = find(key, Value::Type::kBoolean);
    return value.is_null() ? otherwise : value.number() != 0;
  }
  std::string text(std::string_view key, std::string_view otherwise = {}) {
    const Value value = find(key, Value::Type::kString);
    return std::string(value.is_null() ? otherwise : value.bytes());
  }
  rabbitmq::Fields arguments() {
    return to_field(find("arguments", Value::Type::kMap)).table_value().fields();
  }
  Status status() const {
    for (Value::Elements entries = body_.elements(); !entries.at_end(); entries.next()) {
      const std::string_view key = entries.next().bytes();
      if (std::ranges::find(known_, key) == known_.end())
        return bad_request(fmt::format("the request has the unknown entry {}", in_quotes(key)));
    }
    return status_;
  }

 private:
  Value find(std::string_view key, Value::Type type) {
    known_.push_back(key);
    const Value value = body_.find(key);
    const bool is_text = value.is_text() && is_utf8(value.bytes());
    if (value.is_null() || (type == Value::Type::kString ? is_text : value.type() == type))
      return value;
    status_ = bad_request(fmt::format("the request's entry {} has the wrong type", in_quotes(key)));
    return {};
  }

  const Value& body_;
  std::vector<std::string_view> known_;
  Status status_;
};

// ---- requests

Result<ManagementCall> ManagementCall::parse(std::string_view message, const Context& context) {
  Value properties;
  Value body;
  std::size_t values_left = kMaxRequestValues;
  for (Reader reader(message); !reader.at_end();) {
    const Value section = Value::read(reader);
    if (!reader.ok() || !section.is_well_formed(kMaxRequestDepth, values_left)) {
      if (values_left > 0) return Status(kDecodeError, "the management request is malformed");
      return Status(
          Code::kContentTooLarge,
          fmt::format("a management request may have at most {} values; send fewer arguments",
                      kMaxRequestValues));
    }
    if (section.descriptor() == Descriptor::kProperties) properties = section;
    if (section.descriptor() == Descriptor::kValue) body = section;
  }
  Composite fields(properties);
  ManagementCall call;
  Encoder(call.message_id_).copy(fields[0]);
  const Status translated = call.translate(fields.bytes(3), fields.bytes(2), body, context);
  if (!translated) call.respond_with_error(translated, {});
  call.bytes_ = sizeof call + message.size() + call.request_.SpaceUsedLong();
  return call;
}

Status ManagementCall::translate(std::string_view verb, std::string_view path, const Value& body,
                                 const Context& context) {
  constexpr std::string_view kBindingPrefix = "/bindings/";
  if (verb == "DELETE" && path.starts_with(kBindingPrefix))
    return translate_unbind(path.substr(kBindingPrefix.size()));
  SEGUE_ASSIGN_OR_RETURN(url, parse_url(path));
  std::vector<std::string>& parts = url.segments;
  if (path.ends_with('/')) parts.emplace_back();  // the empty name
  // An AMQP 0-9-1 client could not use such a name, because its line breaks would be removed.
  if (verb == "PUT" && parts.size() > 1 && parts[1].find_first_of("\r\n") != std::string::npos)
    return bad_request(fmt::format("the name {} contains a line break", in_quotes(parts[1])));
  const std::string_view kind = parts.empty() ? std::string_view() : parts[0];
  BodyReader entries(body);
  if (kind == "queues" && parts.size() > 1) {
    if (parts[1].empty()) return bad_request("declare queue with empty name not allowed");
    translate_queue(verb, parts, entries, context);
  } else if (kind == "exchanges" && parts.size() == 2 && verb == "PUT") {
    v1::ExchangeDeclare& declare = *request_.mutable_exchange_declare();
    declare.set_name(parts[1]);
    declare.set_type(entries.text("type", "direct"));
    declare.set_durable(entries.flag("durable", true));
    declare.set_auto_delete(entries.flag("auto_delete"));
    declare.set_internal(entries.flag("internal"));
    *declare.mutable_arguments() = entries.arguments();
    declare.set_ignore_unknown_arguments(true);
  } else if (kind == "exchanges" && parts.size() == 2 && verb == "DELETE") {
    request_.mutable_exchange_delete()->set_name(parts[1]);
  } else if (kind == "bindings" && parts.size() == 1 && verb == "POST") {
    v1::Bind& bind = *request_.mutable_bind();
    bind.set_exchange(entries.text("source"));
    bind.set_queue(entries.text("destination_queue"));
    bind.set_to_exchange(entries.text("destination_exchange"));
    bind.set_routing_key(entries.text("binding_key"));
    *bind.mutable_arguments() = entries.arguments();
  } else if (kind == "bindings" && parts.size() == 1 && verb == "GET") {
    v1::ListBindings& list = *request_.mutable_list_bindings();
    list.set_exchange(url.query["src"]);
    list.set_queue(url.query["dstq"]);
    list.set_to_exchange(url.query["dste"]);
    name_ = url.query["key"];
    if (list.exchange().empty() || list.queue().empty() == list.to_exchange().empty())
      return bad_request("a query for bindings needs src, key, and either dstq or dste");
  } else if (path == "/auth/tokens" && verb == "PUT") {
    token_ = body.bytes();
    return {};
  }
  if (request_.operation_case() != v1::Request::OPERATION_NOT_SET) return entries.status();
  return bad_request(
      fmt::format("there is no management request {} {}", in_quotes(verb), in_quotes(path)));
}

void ManagementCall::translate_queue(std::string_view verb, const std::vector<std::string>& path,
                                     BodyReader& entries, const Context& context) {
  name_ = path[1];
  if (verb == "PUT" && path.size() == 2) {
    v1::QueueDeclare& declare = *request_.mutable_queue_declare();
    declare.set_name(name_);
    declare.set_durable(entries.flag("durable", true));
    // RabbitMQ ignores `durable` when it compares exclusive queues.
    const v1::QueueDefinition* const current = context.find_queue(name_);
    if (current != nullptr && current->exclusive()) declare.set_durable(current->durable());
    declare.set_exclusive(entries.flag("exclusive"));
    declare.set_auto_delete(entries.flag("auto_delete"));
    *declare.mutable_arguments() = entries.arguments();
    declare.set_ignore_unknown_arguments(true);
  } else if (verb == "GET" && path.size() == 2) {
    request_.mutable_queue_declare()->set_name(std::string(addressed_queue(name_)));
    request_.mutable_queue_declare()->set_passive(true);
  } else if (verb == "DELETE" && path.size() == 2) {
    request_.mutable_queue_delete()->set_name(name_);
  } else if (verb == "DELETE" && path.size() == 3 && path[2] == "messages") {
    request_.mutable_queue_purge()->set_name(name_);
  }
}

Status ManagementCall::translate_unbind(std::string_view location) {
  const Status invalid = bad_request(
      fmt::format("bad binding path segment {}; GET /bindings returns a binding's location",
                  in_quotes(location)));
  std::map<std::string_view, std::string> parts;
  for (const std::string_view part : split(location, ';')) {
    const std::size_t equals = part.find('=');
    const std::optional<std::string> value = percent_decode(part.substr(equals + 1));
    if (equals == std::string_view::npos || !value) return invalid;
    parts[part.substr(0, equals)] = *value;
  }
  if (parts.size() != 4) return invalid;
  v1::Unbind& unbind = *request_.mutable_unbind();
  unbind.set_exchange(parts["src"]);
  unbind.set_queue(parts["dstq"]);
  unbind.set_to_exchange(parts["dste"]);
  unbind.set_routing_key(parts["key"]);
  const std::optional<std::string> arguments = base64_decode(parts["args"]);
  return arguments && rabbitmq::read_table(*arguments, *unbind.mutable_arguments()) ? Status()
                                                                                    : invalid;
}

// ---- responses

template <typename WriteBody>
void ManagementCall::respond(int status, const WriteBody& write_body) {
  Encoder message(response_);
  Reader id(message_id_);
  message.described(Descriptor::kProperties).list([&] {
    message.null().null().null().string(std::to_string(status)).null().copy(Value::read(id));
  });
  message.described(Descriptor::kApplicationProperties).map([&] {
    message.string("http:response").string("1.1");
  });
  write_body(message.described(Descriptor::kValue));
}

// RabbitMQ's clients choose the class of their exception by these numbers.
int ManagementCall::http_status_of(const Status& error, const v1::ErrorCause& cause) const {
  if (error.code() == Code::kResourceError || is_forbidden_name(cause)) return 403;
  if (is_temporary(error.code())) return 503;
  if (request_.has_bind()) return 400;
  if (error.code() == Code::kNotFound) return 404;
  const bool conflicts =
      cause.reason() == Cause::ATTRIBUTE_DIFFERS ||
      (cause.reason() == Cause::INVALID_ARGUMENT && request_.has_queue_declare());
  return conflicts ? 409 : 400;
}

void ManagementCall::respond_with_error(const Status& error, const v1::ErrorCause& cause) {
  respond(http_status_of(error, cause), [&](Encoder& body) { body.string(error.message()); });
}

void ManagementCall::on_reply(const v1::Reply& reply, const Context& context) {
  const Status error = management_error(request_, reply.error(), context.vhost);
  // A responder checks in this way whether the requester's reply queue still exists.
  const bool is_exclusive =
      request_.queue_declare().passive() && error.code() == Code::kResourceLocked;
  if (reply.has_error() && !is_exclusive) return respond_with_error(error, reply.error().cause());
  if (request_.has_queue_declare()) return respond_with_queue(reply.queue_declare_ok(), context);
  if (request_.has_list_bindings()) return add_bindings(reply.list_bindings_ok());
  if (!request_.has_queue_delete() && !request_.has_queue_purge())
    return respond(204, [](Encoder& body) { body.null(); });
  const std::uint64_t count =
      reply.queue_delete_ok().messages() + reply.queue_purge_ok().messages();
  respond(200,
          [&](Encoder& body) { body.map([&] { body.string("message_count").ulong(count); }); });
}

void ManagementCall::respond_with_queue(const v1::QueueDeclareOk& declared,
                                        const Context& context) {
  const v1::QueueDefinition* const queue = context.find_queue(addressed_queue(name_));
  if (queue == nullptr) return respond_with_error(no_such_object("queue", name_), {});
  // Clients look for the node that leads the queue, but every router is equally near to it.
  const std::string node = node_name(context.services.config);
  respond(declared.created() ? 201 : 200, [&](Encoder& body) {
    body.map([&] {
      body.string("name").string(name_).string("vhost").string(context.vhost);
      body.string("durable").wide_boolean(queue->durable());
      body.string("auto_delete").wide_boolean(queue->auto_delete());
      body.string("exclusive").wide_boolean(queue->exclusive());
      body.string("type").string(queue_type(*queue));
      body.string("arguments").table(queue->arguments());
      body.string("leader").string(node).string("replicas").strings({node});
      body.string("message_count").ulong(declared.ready());
      body.string("consumer_count").uint(declared.consumers());
    });
  });
}

void ManagementCall::add_bindings(const v1::ListBindingsOk& page) {
  Encoder match(bindings_);
  for (const v1::BindingDescription& binding : page.bindings()) {
    request_.mutable_list_bindings()->set_after_number(binding.number());
    if (binding.routing_key() != name_) continue;
    append_binding(match, binding, /*narrow=*/false);
    // To unbind, the Java and .NET clients look for equal arguments, and an int never equals a
    // long. The catalog does not keep the width, so list both.
    if (std::ranges::any_of(binding.arguments(), fits_int))
      append_binding(match, binding, /*narrow=*/true);
  }
  if (bindings_.size() > kMaxListingBytes) {
    return respond_with_error(
        Status(Code::kResourceError,
               "too many bindings have this key; list them with the HTTP API"),
        {});
  }
  if (page.more()) return;
  respond(200, [&](Encoder& body) {
    body.list([&] {
      for (Reader reader(bindings_); !reader.at_end();) body.copy(Value::read(reader));
    });
  });
}

}  // namespace segue::router::amqp10
