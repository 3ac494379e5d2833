#pragma once

// The type system of AMQP 1.0 (part 1 of the OASIS specification).

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "router/wire/big_endian.h"
#include "segue/v1/types.pb.h"

namespace segue::router::amqp10 {

/// The numeric descriptors of the described types that Segue knows.
enum class Descriptor : std::uint8_t {
  kNone = 0,  // the value is not described
  kOpen = 0x10,
  kBegin,
  kAttach,
  kFlow,
  kTransfer,
  kDisposition,
  kDetach,
  kEnd,
  kClose,
  kError = 0x1d,
  kReceived = 0x23,
  kAccepted,
  kRejected,
  kReleased,
  kModified,
  kSource,
  kTarget,
  kCoordinator = 0x30,
  kTransactionalState = 0x34,
  kSaslMechanisms = 0x40,
  kSaslInit,
  kSaslOutcome = 0x44,
  kHeader = 0x70,
  kDeliveryAnnotations,
  kMessageAnnotations,
  kProperties,
  kApplicationProperties,
  kData,
  kSequence,
  kValue,
  kFooter,
  kUnknown = 0xff,
};

/// A view of one encoded value. It is valid for as long as the input. The default is null.
class Value {
 public:
  enum class Type : std::uint8_t {
    kNull,
    kBoolean,
    kUbyte,
    kUshort,
    kUint,
    kUlong,
    kByte,
    kShort,
    kInt,
    kLong,
    kFloat,
    kDouble,
    kDecimal,
    kChar,
    kTimestamp,
    kUuid,
    kBinary,
    kString,
    kSymbol,
    kList,
    kMap,
    kArray,
  };
  class Elements;

  /// Reads a value in constant time, without looking at its elements. Malformed input fails the
  /// reader, and returns null.
  static Value read(Reader& reader);
  /// Returns true if all elements can be read, at any level, and if they are nested at most 16
  /// levels deep. Takes linear time. Does not check that strings are UTF-8.
  bool is_well_formed() const;
  /// Does the same for other limits. Subtracts this value and all its elements from `values_left`.
  bool is_well_formed(int max_depth, std::size_t& values_left) const;

  /// For a described value, the remaining functions refer to the value after the descriptor.
  Descriptor descriptor() const { return descriptor_; }
  /// Returns the descriptor if it is a symbol, and otherwise an empty string.
  std::string_view descriptor_name() const { return descriptor_name_; }

  Type type() const { return type_; }
  bool is_null() const { return type_ == Type::kNull; }
  bool is_unsigned() const { return type_ >= Type::kUbyte && type_ <= Type::kUlong; }
  bool is_integer() const { return type_ >= Type::kUbyte && type_ <= Type::kLong; }
  bool is_text() const { return type_ == Type::kString || type_ == Type::kSymbol; }

  /// Returns a boolean, an integer, a character, or a timestamp in Unix milliseconds. A negative
  /// number is extended to 64 bits.
  std::uint64_t number() const;
  /// Returns a float or a double.
  double real() const;
  /// Returns the content of a binary, a string, a symbol or a UUID. Empty for null.
  std::string_view bytes() const { return content_; }
  /// Returns the elements of a list or an array, or a map's keys and values in turn. Any other
  /// value has none.
  Elements elements() const;
  /// Returns the value of a map's first key that is this string or symbol, or null.
  Value find(std::string_view key) const;
  /// Returns the whole encoding, including the descriptor. An array's element has no constructor.
  std::string_view encoded() const { return encoded_; }

 private:
  void read_constructor(Reader& reader);
  void read_content(Reader& reader);

  std::string_view encoded_;
  std::string_view content_;
  std::string_view descriptor_name_;
  Descriptor descriptor_ = Descriptor::kNone;
  Type type_ = Type::kNull;
  std::uint8_t code_ = 0x40;  // the format code
};

/// Reads the elements of a compound value in order. Stops early if they are malformed.
class Value::Elements {
 public:
  bool at_end() const { return left_ == 0 || !reader_.ok(); }
  /// Returns null after the last element.
  Value next();

 private:
  friend class Value;
  explicit Elements(const Value& compound);

  Reader reader_;
  std::uint64_t left_ = 0;
  std::optional<Value> constructor_;  // of an array's elements
};

/// The fields of a composite type, by position. An omitted field is null. Reading a field as
/// another type than it has makes ok() false, so check that once after reading them all.
class Composite {
 public:
  /// A null `list` has only null fields.
  explicit Composite(const Value& list);

  const Value& operator[](std::size_t index) const { return fields_[index]; }
  bool flag(std::size_t index) { return expect(index, Value::Type::kBoolean).number() != 0; }
  /// Reads an unsigned integer of up to 32 bits. Returns nullopt for null.
  std::optional<std::uint32_t> number(std::size_t index);
  std::uint32_t required_number(std::size_t index);
  /// Reads a string, a symbol or a binary. Returns an empty string for null.
  std::string_view bytes(std::size_t index);
  /// Returns the field if it has this type, and otherwise null.
  Value expect(std::size_t index, Value::Type type);
  bool ok() const { return ok_; }

 private:
  std::array<Value, 14> fields_;  // attach has the most
  bool ok_;
};

/// Appends values to a string, each in its shortest encoding.
class Encoder {
 public:
  explicit Encoder(std::string& to) : to_(to) {}

  Encoder& null() { return fixed(0x40, 0, 0); }
  Encoder& boolean(bool value) { return fixed(value ? 0x41 : 0x42, 0, 0); }
  /// Appends a boolean in two bytes, as RabbitMQ does in maps. Its JavaScript client needs that.
  Encoder& wide_boolean(bool value) { return fixed(0x56, value ? 1 : 0, 1); }
  Encoder& ubyte(std::uint8_t value) { return fixed(0x50, value, 1); }
  Encoder& ushort(std::uint16_t value) { return fixed(0x60, value, 2); }
  Encoder& uint(std::uint32_t value);
  Encoder& ulong(std::uint64_t value);
  Encoder& signed_long(std::int64_t value);
  Encoder& timestamp(std::int64_t unix_ms) {
    return fixed(0x83, static_cast<std::uint64_t>(unix_ms), 8);
  }
  /// Appends any format code, and the low `width` bytes of `value`.
  Encoder& fixed(std::uint8_t code, std::uint64_t value, std::size_t width);
  Encoder& binary(std::string_view bytes) { return variable(0xa0, bytes); }
  Encoder& string(std::string_view text) { return variable(0xa1, text); }
  Encoder& symbol(std::string_view text) { return variable(0xa3, text); }
  /// Appends an array of symbols, or of strings. Each must be shorter than 256 bytes.
  Encoder& symbols(std::initializer_list<std::string_view> texts) { return array(0xa3, texts); }
  Encoder& strings(std::initializer_list<std::string_view> texts) { return array(0xa1, texts); }
  /// Copies a value that is not an array's element.
  Encoder& copy(const Value& value);
  /// Appends a header or an argument, with the widest type of its kind.
  Encoder& field(const v1::FieldValue& value);
  /// Appends a map with strings as its keys, in name order.
  Encoder& table(const google::protobuf::Map<std::string, v1::FieldValue>& fields);

  /// Makes the next value a described one.
  Encoder& described(Descriptor descriptor);
  /// These append a compound value, whose elements `write` appends through this encoder.
  template <typename Write>
  Encoder& list(const Write& write) {
    return compound(0xc0, write);
  }
  template <typename Write>
  Encoder& map(const Write& write) {
    return compound(0xc1, write);
  }

 private:
  Encoder& variable(std::uint8_t code, std::string_view bytes);
  Encoder& array(std::uint8_t code, std::initializer_list<std::string_view> texts);
  template <typename Write>
  Encoder& compound(std::uint8_t code, const Write& write) {
    const std::size_t start = to_.size();
    const std::uint32_t outer_count = std::exchange(count_, 0);
    fixed(code, 0, 2);
    write();
    finish_compound(start, std::exchange(count_, outer_count + 1) - 1);
    return *this;
  }
  /// Fills in the size and the count of the compound value at `start`, and widens them if needed.
  void finish_compound(std::size_t start, std::uint32_t count);

  std::string& to_;
  std::uint32_t count_ = 0;  // of the values at the current level
};

/// Converts a well-formed value to a header or an argument. Loses the width of numbers, and a map's
/// entries whose keys are not UTF-8 text. A UUID, a decimal and text that is not UTF-8 become
/// bytes.
v1::FieldValue to_field(const Value& value);

}  // namespace segue::router::amqp10
