#pragma once

#include <optional>
#include <string>
#include <utility>

#include "segue/error.h"

namespace segue::client {

class Publisher;

/// Prints a diagnostic and aborts. Called for value() on a failure or error() on a success.
[[noreturn]] void result_misused(const Error* error);

namespace detail {
/// Extra state of a Result<T>, which only the library uses. Empty for most types.
template <typename T>
struct ResultState {};
}  // namespace detail

/// Holds either a value or an Error. The library reports failures this way instead of throwing.
template <typename T>
class [[nodiscard]] Result {
 public:
  Result(T value) : value_(std::move(value)) {}      // NOLINT(google-explicit-constructor)
  Result(Error error) : error_(std::move(error)) {}  // NOLINT(google-explicit-constructor)

  bool is_ok() const { return value_.has_value(); }
  explicit operator bool() const { return is_ok(); }

  /// Requires is_ok(). Otherwise prints the error and aborts.
  T& value() & {
    require_value();
    return *value_;
  }
  const T& value() const& {
    require_value();
    return *value_;
  }
  T&& value() && {
    require_value();
    return *std::move(value_);
  }
  T& operator*() & { return value(); }
  const T& operator*() const& { return value(); }
  T&& operator*() && { return std::move(*this).value(); }
  T* operator->() { return &value(); }
  const T* operator->() const { return &value(); }

  /// Requires !is_ok().
  const Error& error() const {
    if (is_ok()) result_misused(nullptr);
    return error_;
  }

 private:
  friend class Publisher;
  void require_value() const {
    if (!is_ok()) result_misused(&error_);
  }

  std::optional<T> value_;
  Error error_;
  [[no_unique_address]] detail::ResultState<T> state_{};
};

/// Success without a value, or an Error.
template <>
class [[nodiscard]] Result<void> {
 public:
  Result() = default;
  Result(Error error) : error_(std::move(error)) {}  // NOLINT(google-explicit-constructor)

  bool is_ok() const { return !error_.has_value(); }
  explicit operator bool() const { return is_ok(); }
  /// Requires !is_ok().
  const Error& error() const {
    if (is_ok()) result_misused(nullptr);
    return *error_;
  }

 private:
  std::optional<Error> error_;
};

using Status = Result<void>;

}  // namespace segue::client
