#include "router/protocols/amqp10/types.h"

#include <algorithm>
#include <bit>
#include <map>

#include "common/base/utf8.h"

namespace segue::router::amqp10 {

namespace {

using Type = Value::Type;

// Each table takes three of the 64 Protobuf levels that a message header may have.
constexpr int kMaxDepth = 16;

constexpr std::pair<std::string_view, Descriptor> kDescriptorNames[] = {
    {"amqp:open:list", Descriptor::kOpen},
    {"amqp:begin:list", Descriptor::kBegin},
    {"amqp:attach:list", Descriptor::kAttach},
    {"amqp:flow:list", Descriptor::kFlow},
    {"amqp:transfer:list", Descriptor::kTransfer},
    {"amqp:disposition:list", Descriptor::kDisposition},
    {"amqp:detach:list", Descriptor::kDetach},
    {"amqp:end:list", Descriptor::kEnd},
    {"amqp:close:list", Descriptor::kClose},
    {"amqp:received:list", Descriptor::kReceived},
    {"amqp:accepted:list", Descriptor::kAccepted},
    {"amqp:rejected:list", Descriptor::kRejected},
    {"amqp:released:list", Descriptor::kReleased},
    {"amqp:modified:list", Descriptor::kModified},
    {"amqp:source:list", Descriptor::kSource},
    {"amqp:target:list", Descriptor::kTarget},
    {"amqp:coordinator:list", Descriptor::kCoordinator},
    {"amqp:transactional-state:list", Descriptor::kTransactionalState},
    {"amqp:sasl-init:list", Descriptor::kSaslInit},
    {"amqp:header:list", Descriptor::kHeader},
    {"amqp:delivery-annotations:map", Descriptor::kDeliveryAnnotations},
    {"amqp:message-annotations:map", Descriptor::kMessageAnnotations},
    {"amqp:properties:list", Descriptor::kProperties},
    {"amqp:application-properties:map", Descriptor::kApplicationProperties},
    {"amqp:data:binary", Descriptor::kData},
    {"amqp:amqp-sequence:list", Descriptor::kSequence},
    {"amqp:amqp-value:*", Descriptor::kValue},
    {"amqp:footer:map", Descriptor::kFooter},
};

/// The type of each format code, or nullopt for an invalid one.
constexpr auto kTypesByCode = [] {
  std::array<std::optional<Type>, 256> types;
  const auto add = [&types](Type type, std::initializer_list<std::uint8_t> codes) {
    for (const std::uint8_t code : codes) types[code] = type;
  };
  add(Type::kNull, {0x40});
  add(Type::kBoolean, {0x41, 0x42, 0x56});
  add(Type::kUbyte, {0x50});
  add(Type::kUshort, {0x60});
  add(Type::kUint, {0x43, 0x52, 0x70});
  add(Type::kUlong, {0x44, 0x53, 0x80});
  add(Type::kByte, {0x51});
  add(Type::kShort, {0x61});
  add(Type::kInt, {0x54, 0x71});
  add(Type::kLong, {0x55, 0x81});
  add(Type::kFloat, {0x72});
  add(Type::kDouble, {0x82});
  add(Type::kDecimal, {0x74, 0x84, 0x94});
  add(Type::kChar, {0x73});
  add(Type::kTimestamp, {0x83});
  add(Type::kUuid, {0x98});
  add(Type::kBinary, {0xa0, 0xb0});
  add(Type::kString, {0xa1, 0xb1});
  add(Type::kSymbol, {0xa3, 0xb3});
  add(Type::kList, {0x45, 0xc0, 0xd0});
  add(Type::kMap, {0xc1, 0xd1});
  add(Type::kArray, {0xe0, 0xf0});
  return types;
}();

/// Returns the width of the size, and of the count, that follow a format code from 0xa0 on.
constexpr std::size_t size_width(std::uint8_t code) {
  return (code & 0x10) != 0 ? 4 : 1;
}

Descriptor descriptor_of(const Value& descriptor) {
  if (descriptor.type() == Type::kUlong && descriptor.number() > 0 && descriptor.number() < 0xff)
    return static_cast<Descriptor>(descriptor.number());
  for (const auto& [name, known] : kDescriptorNames) {
    if (name == descriptor.bytes()) return known;
  }
  return Descriptor::kUnknown;
}

}  // namespace

// ---- decoding

Value Value::read(Reader& reader) {
  const std::string_view input = reader.rest();
  Value value;
  value.read_constructor(reader);
  value.read_content(reader);
  value.encoded_ = input.substr(0, input.size() - reader.rest().size());
  return reader.ok() ? value : Value();
}

void Value::read_constructor(Reader& reader) {
  // An application's own described value can be inside a section. Only the outer descriptor counts.
  code_ = static_cast<std::uint8_t>(reader.number(1));
  for (int level = 0; code_ == 0 && level < kMaxDepth; ++level) {
    Value descriptor;
    descriptor.code_ = static_cast<std::uint8_t>(reader.number(1));
    descriptor.read_content(reader);
    // Compound descriptors are reserved, and nothing would check their elements.
    if (descriptor.code_ >= 0xc0) reader.fail();
    if (level == 0) descriptor_ = descriptor_of(descriptor);
    if (level == 0 && descriptor.is_text()) descriptor_name_ = descriptor.bytes();
    code_ = static_cast<std::uint8_t>(reader.number(1));
  }
}

void Value::read_content(Reader& reader) {
  if (!kTypesByCode[code_]) return reader.fail();
  type_ = *kTypesByCode[code_];
  // The high half of a format code gives the width: 0 bytes for 0x4, and 1 to 16 for 0x5 to 0x9.
  const int category = code_ >> 4;
  if (category == 4) return;
  content_ = reader.bytes(category <= 9 ? 1u << (category - 5) : reader.number(size_width(code_)));
}

std::uint64_t Value::number() const {
  if (content_.empty() || content_.size() > 8) return code_ == 0x41 ? 1 : 0;
  const std::uint64_t bits = Reader(content_).number(content_.size());
  if (type_ < Type::kByte || type_ > Type::kLong) return bits;
  const std::size_t unused = 64 - 8 * content_.size();
  return static_cast<std::uint64_t>(static_cast<std::int64_t>(bits << unused) >> unused);
}

double Value::real() const {
  return type_ == Type::kFloat ? std::bit_cast<float>(static_cast<std::uint32_t>(number()))
                               : std::bit_cast<double>(number());
}

Value::Elements Value::elements() const {
  return Elements(*this);
}

Value Value::find(std::string_view key) const {
  for (Elements entries = elements(); type_ == Type::kMap && !entries.at_end();) {
    const Value name = entries.next();
    const Value value = entries.next();
    if (name.is_text() && name.bytes() == key) return value;
  }
  return {};
}

bool Value::is_well_formed() const {
  std::size_t unlimited = SIZE_MAX;
  return is_well_formed(kMaxDepth, unlimited);
}

bool Value::is_well_formed(int max_depth, std::size_t& values_left) const {
  if (values_left == 0) return false;
  --values_left;
  if (code_ < 0xc0) return true;
  Elements inner = elements();
  if (max_depth == 0 || (type_ == Type::kMap && inner.left_ % 2 != 0)) return false;
  while (!inner.at_end()) {
    if (!inner.next().is_well_formed(max_depth - 1, values_left)) return false;
  }
  return inner.reader_.ok() && inner.reader_.at_end();
}

Value::Elements::Elements(const Value& compound) : reader_(compound.content_) {
  if (compound.code_ < 0xc0) return;
  left_ = reader_.number(size_width(compound.code_));
  // An array of nulls could otherwise have billions of elements in a few bytes.
  if (left_ > compound.content_.size()) reader_.fail();
  // Even an empty array has one. A receiver would otherwise take the next value's first byte for
  // it.
  if (compound.type_ == Type::kArray) constructor_.emplace().read_constructor(reader_);
}

Value Value::Elements::next() {
  if (at_end()) return {};
  --left_;
  if (!constructor_) return read(reader_);
  Value element = *constructor_;
  element.read_content(reader_);
  return reader_.ok() ? element : Value();
}

Composite::Composite(const Value& list) : ok_(list.is_null() || list.type() == Type::kList) {
  Value::Elements elements = list.elements();
  for (std::size_t i = 0; ok_ && i < fields_.size() && !elements.at_end(); ++i)
    fields_[i] = elements.next();
}

Value Composite::expect(std::size_t index, Type type) {
  if (fields_[index].type() == type) return fields_[index];
  ok_ &= fields_[index].is_null();
  return {};
}

std::optional<std::uint32_t> Composite::number(std::size_t index) {
  const Value& field = fields_[index];
  if (field.is_unsigned() && field.number() <= UINT32_MAX) return field.number();
  ok_ &= field.is_null();
  return std::nullopt;
}

std::uint32_t Composite::required_number(std::size_t index) {
  ok_ &= !fields_[index].is_null();
  return number(index).value_or(0);
}

std::string_view Composite::bytes(std::size_t index) {
  return (fields_[index].is_text() ? fields_[index] : expect(index, Type::kBinary)).bytes();
}

v1::FieldValue to_field(const Value& value) {
  v1::FieldValue field;
  const auto number = static_cast<std::int64_t>(value.number());
  if (value.type() == Type::kBoolean) {
    field.set_bool_value(number != 0);
  } else if (value.is_integer() || value.type() == Type::kChar) {
    field.set_int_value(number);
  } else if (value.type() == Type::kFloat || value.type() == Type::kDouble) {
    field.set_double_value(value.real());
  } else if (value.type() == Type::kTimestamp) {
    field.set_timestamp_ms(number);
  } else if (value.is_text() && is_utf8(value.bytes())) {
    field.set_string_value(std::string(value.bytes()));
  } else if (value.type() == Type::kMap) {
    auto& fields = *field.mutable_table_value()->mutable_fields();
    for (Value::Elements entries = value.elements(); !entries.at_end();) {
      const Value key = entries.next();
      const Value entry = entries.next();
      if (key.is_text() && is_utf8(key.bytes())) fields[std::string(key.bytes())] = to_field(entry);
    }
  } else if (value.type() == Type::kList || value.type() == Type::kArray) {
    v1::FieldArray& array = *field.mutable_array_value();
    for (Value::Elements elements = value.elements(); !elements.at_end();)
      *array.add_values() = to_field(elements.next());
  } else if (!value.is_null()) {
    field.set_bytes_value(std::string(value.bytes()));
  }
  return field;
}

// ---- encoding

Encoder& Encoder::fixed(std::uint8_t code, std::uint64_t value, std::size_t width) {
  ++count_;
  to_.push_back(static_cast<char>(code));
  if (width > 0) append_number(to_, value, width);
  return *this;
}

Encoder& Encoder::uint(std::uint32_t value) {
  if (value == 0) return fixed(0x43, 0, 0);
  return value <= UINT8_MAX ? fixed(0x52, value, 1) : fixed(0x70, value, 4);
}

Encoder& Encoder::ulong(std::uint64_t value) {
  if (value == 0) return fixed(0x44, 0, 0);
  return value <= UINT8_MAX ? fixed(0x53, value, 1) : fixed(0x80, value, 8);
}

Encoder& Encoder::signed_long(std::int64_t value) {
  const auto bits = static_cast<std::uint64_t>(value);
  return value >= INT8_MIN && value <= INT8_MAX ? fixed(0x55, bits, 1) : fixed(0x81, bits, 8);
}

Encoder& Encoder::variable(std::uint8_t code, std::string_view bytes) {
  if (bytes.size() > UINT8_MAX) code |= 0x10;
  fixed(code, bytes.size(), size_width(code));
  to_.append(bytes);
  return *this;
}

Encoder& Encoder::array(std::uint8_t code, std::initializer_list<std::string_view> texts) {
  return compound(0xe0, [&] {
    to_.push_back(static_cast<char>(code));
    for (const std::string_view text : texts)
      fixed(static_cast<std::uint8_t>(text.size()), 0, 0).to_.append(text);
  });
}

Encoder& Encoder::copy(const Value& value) {
  if (value.encoded().empty()) return null();
  ++count_;
  to_.append(value.encoded());
  return *this;
}

Encoder& Encoder::field(const v1::FieldValue& value) {
  switch (value.kind_case()) {
    case v1::FieldValue::kBoolValue:
      return wide_boolean(value.bool_value());
    case v1::FieldValue::kIntValue:
      return signed_long(value.int_value());
    case v1::FieldValue::kDoubleValue:
      return fixed(0x82, std::bit_cast<std::uint64_t>(value.double_value()), 8);
    case v1::FieldValue::kStringValue:
      return string(value.string_value());
    case v1::FieldValue::kBytesValue:
      return binary(value.bytes_value());
    case v1::FieldValue::kTimestampMs:
      return timestamp(value.timestamp_ms());
    case v1::FieldValue::kTableValue:
      return table(value.table_value().fields());
    case v1::FieldValue::kArrayValue:
      return list([&] {
        for (const v1::FieldValue& element : value.array_value().values()) field(element);
      });
    default:
      return null();
  }
}

Encoder& Encoder::table(const google::protobuf::Map<std::string, v1::FieldValue>& fields) {
  std::map<std::string_view, const v1::FieldValue*> sorted;
  for (const auto& [name, value] : fields) sorted[name] = &value;
  return map([&] {
    for (const auto& [name, value] : sorted) string(name).field(*value);
  });
}

Encoder& Encoder::described(Descriptor descriptor) {
  const char bytes[] = {0x00, 0x53, static_cast<char>(descriptor)};
  to_.append(bytes, sizeof bytes);
  return *this;
}

void Encoder::finish_compound(std::size_t start, std::uint32_t count) {
  const std::size_t element_bytes = to_.size() - start - 3;
  if (element_bytes >= UINT8_MAX) {
    to_[start] = static_cast<char>(to_[start] | 0x10);
    to_.insert(start + 1, 6, '\0');
  }
  const std::size_t width = size_width(static_cast<std::uint8_t>(to_[start]));
  store_number(&to_[start + 1], width + element_bytes, width);
  store_number(&to_[start + 1 + width], count, width);
}

}  // namespace segue::router::amqp10
