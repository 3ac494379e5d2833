#pragma once

#include <string>

#include "segue/delivery.h"

namespace segue::cli {

/// Returns true if the message came from an input line that did not end in a newline. `publish
/// --lines` records this in a header.
bool has_no_newline(const client::Properties& properties);

/// Returns the body plus a newline. Omits the newline if has_no_newline() is true.
std::string line_text(const client::Delivery& delivery);

/// The output format of `consume` and `get`.
enum class OutputForm {
  kLines,   // the body and a newline; see line_text()
  kRaw,     // the body and nothing else
  kNdjson,  // one line of JSON per message; see ndjson_text()
};
std::string message_text(OutputForm form, const std::string& queue,
                         const client::Delivery& delivery);

/// Formats a delivery from `queue` as one line of JSON. See ndjson.h.
std::string ndjson_text(const std::string& queue, const client::Delivery& delivery);

}  // namespace segue::cli
