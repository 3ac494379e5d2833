#include "router/protocols/amqp10/header_values.h"

#include <algorithm>

#include "common/base/utf8.h"
#include "common/messages/expiry.h"
#include "router/rabbitmq/fields.h"

namespace segue::router::amqp10 {

namespace {

/// A type of number that FieldValue widens.
struct NarrowNumber {
  Value::Type type;
  std::uint8_t format_code;
  char amqp091_tag;
  std::size_t width;
};

constexpr NarrowNumber kNarrowNumbers[] = {
    {Value::Type::kUbyte, 0x50, 'B', 1}, {Value::Type::kUshort, 0x60, 'u', 2},
    {Value::Type::kUint, 0x70, 'i', 4},  {Value::Type::kByte, 0x51, 'b', 1},
    {Value::Type::kShort, 0x61, 's', 2}, {Value::Type::kInt, 0x71, 'I', 4},
    {Value::Type::kFloat, 0x72, 'f', 4},
};

/// Returns the narrow number with this `key` in its `member`, or null.
template <typename Key>
const NarrowNumber* find_narrow(Key NarrowNumber::* member, Key key) {
  const NarrowNumber* const found = std::ranges::find(kNarrowNumbers, key, member);
  return found == std::end(kNarrowNumbers) ? nullptr : found;
}

void append_amqp091_value(std::string& to, const Value& value) {
  Value::Elements elements = value.elements();
  if (const NarrowNumber* const narrow = find_narrow(&NarrowNumber::type, value.type())) {
    append_number(to += narrow->amqp091_tag, value.number(), narrow->width);
  } else if (value.type() == Value::Type::kBinary) {
    rabbitmq::append_long_string(to += 'S', value.bytes());
  } else if (value.type() == Value::Type::kMap) {
    rabbitmq::append_with_length(to += 'F', [&] {
      while (!elements.at_end()) {
        const Value key = elements.next();
        const Value entry = elements.next();
        if (is_header_name(key)) append_amqp091_entry(to, key.bytes(), entry);
      }
    });
  } else if (value.type() == Value::Type::kList || value.type() == Value::Type::kArray) {
    rabbitmq::append_with_length(to += 'A', [&] {
      while (!elements.at_end()) append_amqp091_value(to, elements.next());
    });
  } else {
    rabbitmq::append_value(to, to_field(value));
  }
}

/// Appends an array. `write` appends the content of the element for one of `values` to a string.
/// `format_code` is that of a type with a 32-bit size.
template <typename Write>
void encode_array(Encoder& to, char format_code, const v1::FieldArray& values, const Write& write) {
  std::string array(1, '\xf0');
  rabbitmq::append_with_length(array, [&] {
    append_number(array, static_cast<std::uint64_t>(values.values_size()), 4);
    array += format_code;
    for (const v1::FieldValue& value : values.values())
      rabbitmq::append_with_length(array, [&] { write(array, value); });
  });
  Reader reader(array);
  to.copy(Value::read(reader));
}

/// Appends the content of the map for one entry of x-death.
void append_death(std::string& to, const v1::FieldValue& death) {
  const auto field = [&fields = death.table_value().fields()](const char* name) -> const auto& {
    const auto found = fields.find(name);
    return found == fields.end() ? v1::FieldValue::default_instance() : found->second;
  };
  const auto ttl = parse_expiration(field("original-expiration").string_value());
  const std::string& error = field("error").string_value();
  append_number(to, 14U + (ttl ? 2U : 0U) + (error.empty() ? 0U : 2U),
                4);  // the number of keys and values
  Encoder map(to);
  if (ttl) map.symbol("ttl").uint(static_cast<std::uint32_t>(std::min(*ttl, kMaxTtlMs)));
  map.symbol("queue").string(field("queue").string_value());
  map.symbol("reason").symbol(field("reason").string_value());
  if (!error.empty()) map.symbol("error").string(error);
  map.symbol("count").ulong(static_cast<std::uint64_t>(field("count").int_value()));
  // x-death has only the time of the first death.
  map.symbol("first-time").timestamp(field("time").timestamp_ms());
  map.symbol("last-time").timestamp(field("time").timestamp_ms());
  map.symbol("exchange").string(field("exchange").string_value());
  encode_array(map.symbol("routing-keys"), '\xb1', field("routing-keys").array_value(),
               [](std::string& keys, const v1::FieldValue& key) { keys += key.string_value(); });
}

}  // namespace

bool is_header_name(const Value& key) {
  return key.is_text() && key.bytes().size() <= rabbitmq::kMaxShortString && is_utf8(key.bytes());
}

bool needs_amqp091_encoding(const Value& value) {
  return value.type() == Value::Type::kBinary || value.type() >= Value::Type::kList ||
         find_narrow(&NarrowNumber::type, value.type()) != nullptr;
}

void append_amqp091_entry(std::string& to, std::string_view name, const Value& value) {
  rabbitmq::append_short_string(to, name);
  append_amqp091_value(to, value);
}

void encode_amqp091_value(Encoder& to, Reader& reader) {
  Reader untagged = reader;
  const auto tag = static_cast<char>(untagged.number(1));
  if (const NarrowNumber* const narrow = find_narrow(&NarrowNumber::amqp091_tag, tag)) {
    to.fixed(narrow->format_code, untagged.number(narrow->width), narrow->width);
  } else if (tag == 'S') {
    const std::string_view bytes = untagged.long_string();
    const bool is_text = is_utf8(bytes) && bytes.find('\0') == std::string_view::npos;
    if (is_text) {
      to.string(bytes);
    } else {
      to.binary(bytes);
    }
  } else if (tag == 'F') {
    to.map([&] {
      for (Reader entries(untagged.long_string()); !entries.at_end();)
        encode_amqp091_value(to.symbol(entries.short_string()), entries);
    });
  } else if (tag == 'A') {
    to.list([&] {
      for (Reader elements(untagged.long_string()); !elements.at_end();)
        encode_amqp091_value(to, elements);
    });
  } else {
    v1::FieldValue value;
    untagged = reader;
    SEGUE_CHECK(rabbitmq::read_value(untagged, value).is_ok());
    to.field(value);
  }
  reader = untagged;
}

void encode_deaths(Encoder& to, const v1::FieldArray& deaths) {
  encode_array(to, '\xd1', deaths, append_death);
}

}  // namespace segue::router::amqp10
