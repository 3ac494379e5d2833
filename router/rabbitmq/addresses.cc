#include "router/rabbitmq/addresses.h"

#include <fmt/core.h>

#include "common/json/objects/object_json.h"
#include "router/base/errors.h"
#include "router/base/url.h"
#include "router/rabbitmq/strings.h"

namespace segue::router::rabbitmq {

namespace {

/// The prefixes of version 1, and the addresses that replace them.
constexpr std::pair<std::string_view, std::string_view> kOldPrefixes[] = {
    {"/exchange/", "/exchanges/EXCHANGE/KEY as a target, or bind a queue and use /queues/QUEUE"},
    {"/topic/", "/exchanges/amq.topic/KEY as a target, or bind a queue and use /queues/QUEUE"},
    {"/amq/queue/", "/queues/QUEUE"},
    {"/queue", "/queues/QUEUE, and declare the queue first"},
};

Status bad_address(std::string_view address) {
  for (const auto& [prefix, advice] : kOldPrefixes) {
    if (!address.starts_with(prefix) || address.starts_with("/queues")) continue;
    return Status(Code::kPreconditionFailed,
                  fmt::format("the address {} has the deprecated format v1; use {}",
                              in_quotes(address), advice));
  }
  return Status(
      Code::kPreconditionFailed,
      fmt::format("the address {} is invalid; use /queues/QUEUE, /exchanges/EXCHANGE or "
                  "/exchanges/EXCHANGE/KEY, with percent-encoded names of at most 255 bytes",
                  in_quotes(address)));
}

/// Decodes a part of an address. Returns false if it is invalid.
bool read_name(std::string_view encoded, std::string& name) {
  std::optional<std::string> decoded = percent_decode(encoded);
  if (!decoded || encoded.find('/') != std::string_view::npos) return false;
  name = *std::move(decoded);
  return name.size() <= kMaxShortString;
}

}  // namespace

Result<Address> parse_address(std::string_view address) {
  constexpr std::string_view kQueues = "/queues/";
  constexpr std::string_view kExchanges = "/exchanges/";
  Address parsed;
  bool valid = false;
  if (address.starts_with(kQueues)) {
    valid = read_name(address.substr(kQueues.size()), parsed.routing_key) && address != kQueues;
  } else if (address.starts_with(kExchanges)) {
    const std::string_view rest = address.substr(kExchanges.size());
    const std::size_t slash = std::min(rest.find('/'), rest.size());
    valid = read_name(rest.substr(0, slash), parsed.exchange) &&
            read_name(rest.substr(std::min(slash + 1, rest.size())), parsed.routing_key) &&
            !parsed.exchange.empty() && parsed.exchange != "amq.default";
  } else if (!address.empty() && !address.starts_with('/')) {
    parsed.routing_key = address;
    valid = address.size() <= kMaxShortString && is_utf8(address);
  }
  if (!valid) return bad_address(address);
  return parsed;
}

std::string queue_address(std::string_view queue) {
  return "/queues/" + percent_encode(queue);
}

}  // namespace segue::router::rabbitmq
