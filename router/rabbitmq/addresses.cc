#include "router/rabbitmq/addresses.h"

#include <fmt/format.h>

#include "common/json/objects/object_json.h"
#include "router/base/errors.h"
#include "router/base/url.h"
#include "router/rabbitmq/strings.h"

namespace segue::router::rabbitmq {

namespace {

Status bad_address(std::string_view address) {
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

/// Decodes a part of an address of version 1, in which only a slash is escaped.
bool read_old_name(std::string_view encoded, std::string& name) {
  constexpr std::string_view kSlash = "%2F";
  if (encoded.size() > kSlash.size() * kMaxShortString || encoded.find('/') != encoded.npos)
    return false;
  name = encoded;
  for (std::size_t at = name.find(kSlash); at != name.npos; at = name.find(kSlash, at))
    name.replace(at, kSlash.size(), "/");
  return name.size() <= kMaxShortString && is_utf8(name);
}

/// Parses the forms of version 1 that name their queue, or their exchange and key.
bool read_old_address(std::string_view address, Address& parsed) {
  const auto take = [&](std::string_view prefix) {
    const bool found = address.starts_with(prefix);
    if (found) address.remove_prefix(prefix.size());
    return found;
  };
  if (take("/topic/")) {
    parsed.exchange = "amq.topic";
  } else if (take("/exchange/")) {
    const std::size_t slash = address.find('/');
    if (slash == address.npos || !read_old_name(address.substr(0, slash), parsed.exchange))
      return false;
    if (parsed.exchange == "amq.default") parsed.exchange.clear();
    address.remove_prefix(slash + 1);
  } else if (!take("/amq/queue/") && !take("/queue/")) {
    return false;
  }
  return read_old_name(address, parsed.routing_key) && !(parsed.is_queue() && address.empty());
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
  } else {
    valid = read_old_address(address, parsed);
  }
  if (!valid) return bad_address(address);
  return parsed;
}

std::string queue_address(std::string_view queue) {
  return "/queues/" + percent_encode(queue);
}

}  // namespace segue::router::rabbitmq
