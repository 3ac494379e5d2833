#include "router/rabbitmq/properties.h"

#include <algorithm>
#include <array>
#include <map>
#include <vector>

#include "common/base/utf8.h"
#include "router/base/errors.h"
#include "router/rabbitmq/fields.h"

namespace segue::router::rabbitmq {

namespace {

using v1::Properties;

/// The positions in the property list that do not hold a plain string.
enum Position : std::size_t {
  kHeaders = 2,
  kDeliveryMode = 3,
  kPriority = 4,
  kExpiration = 7,
  kTimestamp = 9,
  kUserId = 11,
  kPropertyCount = 14,
};

struct TextProperty {
  const std::string& (Properties::*get)() const = nullptr;
  std::string* (Properties::*edit)() = nullptr;
};

// The last property is cluster-id, which has no field.
constexpr std::array<TextProperty, kPropertyCount> kTextProperties = {{
    {&Properties::content_type, &Properties::mutable_content_type},
    {&Properties::content_encoding, &Properties::mutable_content_encoding},
    {},
    {},
    {},
    {&Properties::correlation_id, &Properties::mutable_correlation_id},
    {&Properties::reply_to, &Properties::mutable_reply_to},
    {&Properties::expiration, &Properties::mutable_expiration},
    {&Properties::message_id, &Properties::mutable_message_id},
    {},
    {&Properties::type, &Properties::mutable_type},
    {&Properties::user_id, &Properties::mutable_user_id},
    {&Properties::app_id, &Properties::mutable_app_id},
    {},
}};

/// The encoded value of each property, or an empty view if it is absent.
using EncodedValues = std::array<std::string_view, kPropertyCount>;

constexpr std::uint64_t flag_of(std::size_t position) {
  return 0x8000u >> position;
}

/// Returns the bytes that `read` consumes from `reader`.
template <typename Read>
std::string_view consumed_by(Reader& reader, const Read& read) {
  const std::string_view before = reader.rest();
  read();
  return before.substr(0, before.size() - reader.rest().size());
}

/// Returns false if `list` is malformed.
bool split_list(std::string_view list, EncodedValues& values) {
  Reader reader(list);
  const std::uint64_t flags = reader.number(2);
  for (std::size_t position = 0; position < kPropertyCount; ++position) {
    if ((flags & flag_of(position)) == 0) continue;
    values[position] = consumed_by(reader, [&] {
      if (position == kHeaders) return reader.long_string();
      if (position == kDeliveryMode || position == kPriority) return reader.bytes(1);
      return position == kTimestamp ? reader.bytes(8) : reader.short_string();
    });
  }
  return reader.ok() && reader.at_end();
}

/// Stores a property other than the headers. Returns false if that leaves the field unset.
bool read_scalar_property(std::size_t position, std::string_view encoded, Properties& to) {
  Reader reader(encoded);
  if (position == kDeliveryMode) {
    to.set_delivery_mode(static_cast<std::uint32_t>(reader.number(1)));
    return to.delivery_mode() != 0;
  }
  if (position == kPriority) {
    to.set_priority(static_cast<std::uint32_t>(reader.number(1)));
    return to.priority() != 0;
  }
  if (position == kTimestamp) {
    to.set_timestamp_ms(to_milliseconds(reader.number(8)));
    return to.timestamp_ms() != 0;
  }
  const std::string_view text = reader.short_string();
  const auto edit = kTextProperties[position].edit;
  if (edit == nullptr || text.empty() || !is_utf8(text)) return false;
  (to.*edit)()->assign(text);
  return true;
}

/// Appends a property other than the headers. Returns false if it is unset.
bool append_scalar_property(std::string& to, std::size_t position, const Properties& from) {
  if (position == kDeliveryMode || position == kPriority) {
    const std::uint32_t number = position == kPriority ? from.priority() : from.delivery_mode();
    if (number != 0) append_number(to, std::min(number, 255u), 1);
    return number != 0;
  }
  if (position == kTimestamp) {
    if (from.timestamp_ms() != 0) append_number(to, to_seconds(from.timestamp_ms()), 8);
    return from.timestamp_ms() != 0;
  }
  const auto get = kTextProperties[position].get;
  if (get == nullptr || (from.*get)().empty() || (from.*get)().size() > kMaxShortString)
    return false;
  append_short_string(to, (from.*get)());
  return true;
}

/// Reads the headers table, and appends the entries whose conversion is inexact to `inexact`.
Status read_headers(std::string_view content, Fields& headers, std::string& inexact) {
  std::string converted;
  for (Reader reader(content); !reader.at_end();) {
    const std::string_view name = reader.short_string();
    v1::FieldValue value;
    Status status;
    const auto original = consumed_by(reader, [&] { status = read_value(reader, value); });
    SEGUE_RETURN_IF_ERROR(status);
    if (!is_utf8(name)) {
      return Status(Code::kPreconditionFailed,
                    "the header name " + in_quotes(name) + " is not UTF-8");
    }
    const std::size_t count = headers.size();
    v1::FieldValue& header = headers[std::string(name)];
    if (headers.size() == count) continue;
    header = std::move(value);
    if (header.has_string_value()) continue;
    converted.clear();
    append_value(converted, header);
    if (converted == original) continue;
    append_short_string(inexact, name);
    inexact += original;
  }
  return {};
}

/// The original bytes of a header, and the bytes that its converted value has.
struct OriginalHeader {
  std::string_view original;
  std::string converted;
};

std::map<std::string_view, OriginalHeader> original_headers(std::string_view encoded) {
  std::map<std::string_view, OriginalHeader> headers;
  for (Reader reader(Reader(encoded).long_string()); !reader.at_end();) {
    const std::string_view name = reader.short_string();
    v1::FieldValue value;
    Status status;
    const auto original = consumed_by(reader, [&] { status = read_value(reader, value); });
    if (!status) break;
    OriginalHeader& header = headers[name] = {original, {}};
    append_value(header.converted, value);
  }
  return headers;
}

void append_headers(std::string& to, const Fields& headers, std::string_view encoded) {
  const auto originals = original_headers(encoded);
  append_with_length(to, [&] {
    for (const auto* header : sorted_fields(headers)) {
      append_short_string(to, header->first);
      const std::size_t start = to.size();
      append_value(to, header->second);
      const auto found = originals.find(header->first);
      if (found != originals.end() && std::string_view(to).substr(start) == found->second.converted)
        to.replace(start, std::string::npos, found->second.original);
    }
  });
}

}  // namespace

Status read_properties(std::string_view list, Properties& properties) {
  EncodedValues values;
  if (!split_list(list, values)) {
    return Status(Code::kFrameError, "the properties of a content header are malformed");
  }
  std::string kept(2, '\0');
  std::uint64_t kept_flags = 0;
  for (std::size_t position = 0; position < kPropertyCount; ++position) {
    const std::string_view encoded = values[position];
    if (encoded.empty()) continue;
    if (position == kHeaders) {
      std::string inexact;
      SEGUE_RETURN_IF_ERROR(
          read_headers(encoded.substr(4), *properties.mutable_headers(), inexact));
      if (inexact.empty() && !properties.headers().empty()) continue;
      append_long_string(kept, inexact);
    } else if (read_scalar_property(position, encoded, properties)) {
      continue;
    } else if (position == kExpiration) {
      return Status(Code::kPreconditionFailed,
                    "invalid expiration " + in_quotes(encoded.substr(1)));
    } else if (position == kUserId && encoded.size() > 1) {
      return Status(Code::kPreconditionFailed, "the user_id property is not UTF-8");
    } else {
      kept += encoded;
    }
    kept_flags |= flag_of(position);
  }
  store_number(kept.data(), kept_flags, 2);
  if (kept_flags != 0) properties.set_amqp_encoding(std::move(kept));
  return {};
}

void append_properties(std::string& to, const Properties& properties) {
  EncodedValues originals;
  if (!split_list(properties.amqp_encoding(), originals)) originals = {};
  const std::size_t start = to.size();
  to.append(2, '\0');
  std::uint64_t flags = 0;
  for (std::size_t position = 0; position < kPropertyCount; ++position) {
    const std::string_view original = originals[position];
    if (position == kHeaders) {
      if (properties.headers().empty() && original.empty()) continue;
      append_headers(to, properties.headers(), original);
    } else if (!append_scalar_property(to, position, properties)) {
      if (original.empty() || (position == kUserId && original.size() > 1)) continue;
      if (Properties converted; read_scalar_property(position, original, converted)) continue;
      to += original;
    }
    flags |= flag_of(position);
  }
  store_number(to.data() + start, flags, 2);
}

std::string header_table(const Properties& properties) {
  EncodedValues originals;
  if (!split_list(properties.amqp_encoding(), originals)) originals = {};
  std::string table;
  append_headers(table, properties.headers(), originals[kHeaders]);
  return table.erase(0, 4);
}

bool has_priority(const Properties& properties) {
  return properties.priority() != 0 ||
         (Reader(properties.amqp_encoding()).number(2) & flag_of(kPriority)) != 0;
}

void add_exact_values(Properties& properties, std::string_view table, bool zero_priority) {
  if (table.empty() && !zero_priority) return;
  std::string list;
  append_number(
      list, (table.empty() ? 0 : flag_of(kHeaders)) | (zero_priority ? flag_of(kPriority) : 0), 2);
  if (!table.empty()) append_long_string(list, table);
  if (zero_priority) list += '\0';
  SEGUE_CHECK(read_properties(list, properties).is_ok());
}

std::size_t append_integer_header(std::string& list, std::string_view name) {
  EncodedValues values;
  SEGUE_CHECK(split_list(list, values));
  const std::string_view table = values[kHeaders];
  std::string extended;
  append_with_length(extended, [&] {
    if (!table.empty()) extended += table.substr(4);
    append_short_string(extended, name);
    append_number(extended += 'l', 0, 8);
  });
  const std::size_t start = 2 + values[0].size() + values[1].size();
  list.replace(start, table.size(), extended);
  store_number(list.data(), Reader(list).number(2) | flag_of(kHeaders), 2);
  return start + extended.size() - 8;
}

void remove_header(Properties& properties, const std::string& name) {
  properties.mutable_headers()->erase(name);
  if (properties.amqp_encoding().empty()) return;
  std::string list;
  append_properties(list, properties);
  properties.Clear();
  SEGUE_CHECK(read_properties(list, properties).is_ok());
}

void set_empty_header_table(Properties& properties, bool present) {
  EncodedValues values;
  if (!split_list(properties.amqp_encoding(), values)) values = {};
  values[kHeaders] = present ? std::string_view("\0\0\0\0", 4) : std::string_view();
  std::string list(2, '\0');
  std::uint64_t flags = 0;
  for (std::size_t position = 0; position < kPropertyCount; ++position) {
    list += values[position];
    if (!values[position].empty()) flags |= flag_of(position);
  }
  store_number(list.data(), flags, 2);
  properties.set_amqp_encoding(flags == 0 ? "" : std::move(list));
}

}  // namespace segue::router::rabbitmq
