#include "router/protocols/stomp/destinations.h"

#include <openssl/evp.h>

#include <algorithm>

#include "common/base/random.h"
#include "common/crypto/base64.h"
#include "common/names/rabbitmq_names.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "router/base/url.h"

namespace segue::router::stomp {

namespace {

using Kind = Destination::Kind;

constexpr std::string_view kTopicExchangeName = "amq.topic";
constexpr std::string_view kReplyQueuePrefix = "/reply-queue/";
// Fits an exchange and a key that consist of escaped slashes.
constexpr std::size_t kMaxDestinationBytes = 2048;

// The headers that RabbitMQ turns into queue arguments. Accepting more would make a declare fail
// for a migrated queue, whose clients' further headers were ignored.
constexpr const QueueArgument* kTextArguments[] = {&kDeadLetterExchange, &kDeadLetterRoutingKey,
                                                   &kMaxAge, &kQueueType};
constexpr const QueueArgument* kNumberArguments[] = {
    &kExpires,    &kMaxLength,         &kMaxLengthBytes,    &kMaxPriority,
    &kMessageTtl, &kStreamFilterBytes, &kStreamSegmentBytes};

/// Decodes %2F, which is the only escape that RabbitMQ decodes.
std::string with_slashes(std::string_view text) {
  std::string name;
  for (std::size_t at = text.find("%2F"); at != text.npos; at = text.find("%2F")) {
    name.append(text.substr(0, at)) += '/';
    text.remove_prefix(at + 3);
  }
  return name += text;
}

std::string percent_encoded(std::string_view name) {
  std::string text;
  for (const char character : name) {
    const auto byte = static_cast<unsigned char>(character);
    const bool is_plain = byte >= 32 && byte < 128 && character != '/' && character != '%';
    text += is_plain ? std::string(1, character) : fmt::format("%{:02X}", byte);
  }
  return text;
}

/// Returns the parts after `prefix`, with their leading slash, or nullopt for another prefix.
std::optional<std::string_view> path_after(std::string_view text, std::string_view prefix) {
  if (!text.starts_with(prefix)) return std::nullopt;
  text.remove_prefix(prefix.size());
  return text.empty() || text.starts_with('/') ? std::optional(text) : std::nullopt;
}

/// Encodes a string in Erlang's external term format.
std::string erlang_string(std::string_view text) {
  if (text.empty()) return "j";
  return std::string{'k', static_cast<char>(text.size() >> 8), static_cast<char>(text.size())} +=
         text;
}

}  // namespace

Result<Destination> parse_destination(std::string_view text) {
  struct Form {
    std::string_view prefix, name;
    Kind kind;
  };
  static constexpr Form kForms[] = {{"/queue", "queue", Kind::kQueue},
                                    {"/topic", "topic", Kind::kTopic},
                                    {"/exchange", "exchange", Kind::kExchange},
                                    {"/amq/queue", "amqqueue", Kind::kExistingQueue},
                                    {"/temp-queue", "temp_queue", Kind::kTempQueue}};
  if (text.size() > kMaxDestinationBytes || !is_utf8(text)) {
    return Status(kInvalidDestination, fmt::format("{} is not UTF-8, or exceeds {} bytes",
                                                   in_quotes(text), kMaxDestinationBytes));
  }
  if (text.find('/') == text.npos) return Destination{Kind::kQueue, "", with_slashes(text)};
  if (text.starts_with(kReplyQueuePrefix) && text != kReplyQueuePrefix) {
    text.remove_prefix(kReplyQueuePrefix.size());
    return Destination{Kind::kExistingQueue, "", with_slashes(text)};
  }
  for (const auto& [prefix, name, kind] : kForms) {
    const std::optional<std::string_view> path = path_after(text, prefix);
    if (!path) continue;
    const std::vector<std::string_view> parts = split(*path, '/');  // the first is empty
    if (parts.size() < 2 || parts[1].empty() || parts.size() > (kind == Kind::kExchange ? 3 : 2)) {
      return Status(kInvalidDestination,
                    fmt::format("'{}' is not a valid {} destination\n", *path, name));
    }
    if (kind == Kind::kExchange) {
      return Destination{kind, with_slashes(parts[1]),
                         with_slashes(parts.size() > 2 ? parts[2] : "")};
    }
    return Destination{kind, std::string(kind == Kind::kTopic ? kTopicExchangeName : ""),
                       with_slashes(parts[1])};
  }
  return Status(kUnknownDestination,
                fmt::format("'{}' is not a valid destination.\nValid destination types are: "
                            "/temp-queue, /exchange, /topic, /queue, /amq/queue, /reply-queue/.\n",
                            text));
}

Result<Destination> destination_of(const Frame& frame) {
  const std::string* const text = frame.find("destination");
  if (text == nullptr) {
    return Status(kMissingDestination,
                  fmt::format("\"{}\" must include a 'destination' header\n", frame.command));
  }
  if (text->empty()) return Status(kInvalidDestination, "Destination cannot be blank");
  SEGUE_ASSIGN_OR_RETURN(destination, parse_destination(*text));
  if (destination.kind == Kind::kTempQueue) {
    return Status(kInvalidDestination,
                  fmt::format("'{}' is not a valid destination for '{}'\n", *text, frame.command));
  }
  if (std::max(destination.exchange.size(), destination.key.size()) > kMaxNameBytes) {
    return Status(kInvalidDestination, fmt::format("a name or routing key in {} exceeds {} bytes",
                                                   in_quotes(*text), kMaxNameBytes));
  }
  return std::move(destination);
}

std::string format_destination(std::string_view exchange, std::string_view routing_key) {
  const std::string key = percent_encoded(routing_key);
  if (exchange.empty()) return "/queue/" + key;
  if (exchange == kTopicExchangeName) return "/topic/" + key;
  return fmt::format("/exchange/{}{}{}", percent_encoded(exchange), key.empty() ? "" : "/", key);
}

std::string format_reply_to(const std::string& reply_to) {
  for (const char* prefix : {"/exchange", "/topic", "/queue", "/amq/queue", "/reply-queue/"}) {
    if (reply_to.starts_with(prefix)) return reply_to;
  }
  return std::string(kReplyQueuePrefix) + reply_to;
}

bool is_durable(const Frame& frame) {
  return frame.flag("durable") == true || frame.flag("persistent") == true;
}

std::string subscription_queue(const Frame& frame, std::string_view key) {
  if (const std::string* const name = frame.find("x-queue-name")) return *name;
  // All subscribers have rights on these queues, so others must be unable to guess a private one.
  SystemRandom random;
  const std::string id = is_durable(frame)
                             ? std::string(frame.text("id"))
                             : fmt::format("{}-{}", random.next_u64(), random.next_u64());
  const std::string pair = "\x83h\x02" + erlang_string(key) + erlang_string(id);
  std::string digest(16, '\0');
  const int hashed =
      EVP_Digest(pair.data(), pair.size(), reinterpret_cast<unsigned char*>(digest.data()), nullptr,
                 EVP_md5(), nullptr);
  // An OpenSSL that is restricted to FIPS has no MD5. The declare then fails for its name.
  if (hashed != 1) return "amq.stomp-subscription-needs-md5-or-x-queue-name";
  std::string name = std::string(kStompQueuePrefix) + base64_encode(digest);
  std::ranges::replace(name, '+', '-');
  std::ranges::replace(name, '/', '_');
  std::erase(name, '=');
  return name;
}

Result<v1::Request> declare_request(const Frame& frame, const Destination& destination) {
  v1::Request request;
  v1::QueueDeclare& declare = *request.mutable_queue_declare();
  const bool is_queue = destination.kind == Kind::kQueue;
  const std::string name = is_queue ? destination.key : subscription_queue(frame, destination.key);
  if (!is_utf8(name)) return Status(kBadValue, "the header 'x-queue-name' is not UTF-8");
  declare.set_name(name);
  // In a SEND, `persistent` describes the message. RabbitMQ also applies it to the queue, which is
  // then deleted with the publisher's connection.
  const auto persistent = frame.command == "SEND" ? std::nullopt : frame.flag("persistent");
  // A misspelt value must not silently declare a queue that loses its messages.
  if ((frame.find("durable") != nullptr && !frame.flag("durable")) ||
      (frame.command != "SEND" && frame.find("persistent") != nullptr && !persistent)) {
    return Status(kBadValue, "the headers 'durable' and 'persistent' must be true or false");
  }
  const bool durable = frame.flag("durable").value_or(persistent.value_or(is_queue));
  declare.set_exclusive(
      frame.flag("exclusive").value_or(is_queue ? !durable : destination.kind == Kind::kExchange));
  declare.set_auto_delete(frame.flag("auto-delete").value_or(!is_queue || !durable));
  declare.set_durable(durable && !declare.exclusive());
  declare.set_ignore_unknown_arguments(true);
  auto& arguments = *declare.mutable_arguments();
  for (const QueueArgument* argument : kTextArguments) {
    const std::string* const value = frame.find(argument->name);
    if (value == nullptr) continue;
    if (!is_utf8(*value))
      return Status(kBadValue, fmt::format("the header '{}' is not UTF-8", argument->name));
    arguments[std::string(argument->name)].mutable_string_value()->assign(trimmed(*value));
  }
  for (const QueueArgument* argument : kNumberArguments) {
    if (frame.find(argument->name) == nullptr) continue;
    SEGUE_ASSIGN_OR_RETURN(number, frame.number<std::int64_t>(argument->name));
    arguments[std::string(argument->name)].set_int_value(number);
  }
  return request;
}

}  // namespace segue::router::stomp
