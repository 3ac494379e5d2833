#include "router/protocols/amqp10/sections.h"

#include <fmt/format.h>

#include "router/protocols/amqp10/errors.h"

namespace segue::router::amqp10 {

namespace {

// Each table takes three of the 64 Protobuf levels that a message header may have.
constexpr int kMaxHeaderDepth = 16;
constexpr int kMaxBodyDepth = 100;
// Limits how long the check of one message keeps the event loop busy.
constexpr std::size_t kMaxMessageValues = 1'000'000;

constexpr char kShortBinary = '\xa0';
constexpr char kLongBinary = '\xb0';

bool is_body(Descriptor kind) {
  return kind >= Descriptor::kData && kind <= Descriptor::kValue;
}

bool has_section_type(const Value& section) {
  switch (section.descriptor()) {
    case Descriptor::kHeader:
    case Descriptor::kProperties:
    case Descriptor::kSequence:
      return section.type() == Value::Type::kList;
    case Descriptor::kDeliveryAnnotations:
    case Descriptor::kMessageAnnotations:
    case Descriptor::kApplicationProperties:
    case Descriptor::kFooter:
      return section.type() == Value::Type::kMap || section.is_null();
    case Descriptor::kData:
      return section.type() == Value::Type::kBinary;
    default:
      return section.descriptor() == Descriptor::kValue;
  }
}

bool may_follow(Descriptor kind, Descriptor previous) {
  if (is_body(kind) && is_body(previous)) return kind == previous && kind != Descriptor::kValue;
  return kind > previous;
}

/// Appends the descriptor and the constructor of a data section, followed by another size.
void append_data_head(std::string& to, const Value& section, std::size_t size) {
  const std::string_view encoded = section.encoded();
  const std::string_view head = encoded.substr(0, encoded.size() - section.bytes().size());
  const bool was_short = section.bytes().size() <= UINT8_MAX && head.end()[-2] == kShortBinary;
  const bool is_short = was_short && size <= UINT8_MAX;
  to += head.substr(0, head.size() - (was_short ? 2 : 5));
  append_number(to += is_short ? kShortBinary : kLongBinary, size, is_short ? 1 : 4);
}

}  // namespace

Result<Sections> Sections::split(std::string_view message) {
  Sections sections;
  Descriptor previous = Descriptor::kNone;
  std::size_t values_left = kMaxMessageValues;
  for (Reader reader(message); !reader.at_end();) {
    const Value section = Value::read(reader);
    const Descriptor kind = section.descriptor();
    // Check the body, too. Some clients ignore the size of a list, and would read surplus bytes in
    // it as further sections, such as properties with a forged user-id.
    const int max_depth = is_body(kind) ? kMaxBodyDepth : kMaxHeaderDepth;
    if (!has_section_type(section) || !section.is_well_formed(max_depth, values_left)) {
      if (values_left == 0) {
        return Status(
            Code::kContentTooLarge,
            fmt::format("the message has more than {} values; send its body as a data section",
                        kMaxMessageValues));
      }
      return Status(kDecodeError, "a section of the message is malformed, or nested too deeply");
    }
    if (!may_follow(kind, previous)) {
      return Status(kDecodeError, "a section of the message is repeated or out of order");
    }
    previous = kind;
    if (kind == Descriptor::kHeader) sections.header = section;
    if (kind == Descriptor::kMessageAnnotations) sections.annotations = section;
    if (kind == Descriptor::kProperties) sections.properties = section;
    if (kind == Descriptor::kApplicationProperties) sections.application_properties = section;
    if (kind == Descriptor::kFooter) sections.footer = section;
    if (!is_body(kind)) continue;
    const char* const start = (sections.body.empty() ? section.encoded() : sections.body).data();
    sections.body = {start, sections.body.size() + section.encoded().size()};
    sections.body_kind = kind;
  }
  return sections;
}

std::string_view append_outline(std::string& to, std::string_view data_sections,
                                std::size_t max_bytes, std::string& joined) {
  joined.clear();
  for (Reader reader(data_sections); to.size() <= max_bytes;) {
    const Value section = Value::read(reader);
    if (reader.at_end()) {
      append_data_head(to, section, 0);
      return joined.empty() ? section.bytes() : joined.append(section.bytes());
    }
    append_data_head(to, section, 4);
    append_number(to, section.bytes().size(), 4);
    joined += section.bytes();
  }
  return {};
}

std::string_view append_data_sections(std::string& to, std::string_view outline,
                                      std::string_view content) {
  for (Reader reader(outline.empty() ? std::string_view("\0\x53\x75\xa0\0", 5) : outline);;) {
    const Value section = Value::read(reader);
    if (reader.at_end()) {
      append_data_head(to, section, content.size());
      return content;
    }
    const std::string_view part = content.substr(0, Reader(section.bytes()).number(4));
    append_data_head(to, section, part.size());
    to += part;
    content.remove_prefix(part.size());
  }
}

}  // namespace segue::router::amqp10
