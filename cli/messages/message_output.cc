#include "cli/messages/message_output.h"

#include <utility>

#include "cli/messages/lines.h"
#include "cli/messages/ndjson.h"

namespace segue::cli {

namespace {

bool has_no_newline(const client::Properties& properties) {
  const auto header = properties.headers.find(std::string(kNoNewlineHeader));
  return header != properties.headers.end() && header->second == client::Value(true);
}

}  // namespace

void MessageOutput::declare(OptionTable& options, std::string raw_help, std::string ndjson_help) {
  options.flag(raw_, {"raw", 0, "", std::move(raw_help)});
  options.flag(ndjson_, {"ndjson", 0, "", std::move(ndjson_help)});
  options.exclusive("raw", "ndjson");
}

bool MessageOutput::write(Console& console, const std::string& queue,
                          const client::Delivery& delivery) const {
  if (ndjson_) {
    return console.write(
        message_line(queue,
                     {delivery.exchange(), delivery.routing_key(), delivery.body(),
                      delivery.redelivered(), delivery.delivery_count(), delivery.offset()},
                     delivery.properties()));
  }
  if (!console.write_bytes(delivery.body())) return false;
  return raw_ || has_no_newline(delivery.properties()) || console.write_bytes("\n");
}

}  // namespace segue::cli
