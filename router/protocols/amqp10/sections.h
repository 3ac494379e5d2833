#pragma once

// The sections of an AMQP 1.0 message (section 3.2 of the specification).

#include <cstddef>
#include <string>
#include <string_view>

#include "common/base/status.h"
#include "router/protocols/amqp10/types.h"

namespace segue::router::amqp10 {

/// Views of a message's sections. An omitted section is null.
struct Sections {
  /// Returns kDecodeError unless `message` consists of well-formed sections in the right order. All
  /// of them are optional. Returns CONTENT_TOO_LARGE if they hold too many values.
  static Result<Sections> split(std::string_view message);

  Value header;
  Value annotations;
  Value properties;
  Value application_properties;
  std::string_view body;                     // all sections of the body
  Descriptor body_kind = Descriptor::kNone;  // of those sections
  Value footer;
};

// A body of data sections is stored without their framing. An outline keeps that framing: it has
// the same sections with the same constructors, but each holds only its size, and the last is
// empty. So messages that differ only in their single data section can share a header.

/// Appends the outline of data sections, and returns their content. The content of several sections
/// is concatenated in `joined`. Stops early if `to` exceeds `max_bytes`.
std::string_view append_outline(std::string& to, std::string_view data_sections,
                                std::size_t max_bytes, std::string& joined);
/// Appends the data sections for `content`, except for the content of the last one, which it
/// returns. Accepts any data sections as `outline`, or none.
std::string_view append_data_sections(std::string& to, std::string_view outline,
                                      std::string_view content);

}  // namespace segue::router::amqp10
