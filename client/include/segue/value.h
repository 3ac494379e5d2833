#pragma once

#include <chrono>
#include <concepts>
#include <cstdint>
#include <map>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

namespace segue::client {

class Value;

/// An AMQP field table, used for message headers and for queue and exchange arguments.
using Table = std::map<std::string, Value>;
using Array = std::vector<Value>;
/// Milliseconds since the Unix epoch.
using Timestamp = std::chrono::sys_time<std::chrono::milliseconds>;

/// Binary data. Unlike a string value, it need not be valid UTF-8.
struct Bytes {
  std::string data;
  bool operator==(const Bytes&) const = default;
};

/// A dynamically typed field value, void by default. All integer types are stored as int64. Strings
/// must be UTF-8; use Bytes for binary data.
class Value {
 public:
  using Variant = std::variant<std::monostate, bool, std::int64_t, double, std::string, Bytes,
                               Timestamp, Table, Array>;

  Value() = default;
  // The constructors are implicit so that a Table can be written as {{"x-retries", 3}}.
  // NOLINTBEGIN(google-explicit-constructor)
  template <typename T>
    requires std::is_same_v<T, bool>
  Value(T value) : value_(value) {}
  template <std::integral T>
    requires(!std::is_same_v<T, bool>)
  Value(T value) : value_(static_cast<std::int64_t>(value)) {}
  Value(double value) : value_(value) {}
  Value(const char* value) : value_(std::string(value)) {}
  Value(std::string value) : value_(std::move(value)) {}
  Value(Bytes value) : value_(std::move(value)) {}
  Value(Timestamp value) : value_(value) {}
  Value(Table value) : value_(std::move(value)) {}
  Value(Array value) : value_(std::move(value)) {}
  // NOLINTEND(google-explicit-constructor)

  const Variant& variant() const { return value_; }
  bool is_void() const { return std::holds_alternative<std::monostate>(value_); }
  /// Returns a pointer to the value if it has type T, or null. Example: value.as<std::string>().
  template <typename T>
  const T* as() const {
    return std::get_if<T>(&value_);
  }

  bool operator==(const Value&) const = default;

 private:
  Variant value_;
};

}  // namespace segue::client
