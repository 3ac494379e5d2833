#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "segue/error.h"
#include "tests/conformance/program.h"

namespace segue::conformance {

using client::ErrorCode;

/// An entry of the x-death header, without its timestamp.
struct Death {
  std::string queue;
  std::string reason;
  int count = 1;
  std::string exchange;
  std::string key;
  std::string original_expiration{};

  bool operator==(const Death&) const = default;
};

inline const char* yes_or_no(bool value) {
  return value ? "yes" : "no";
}

/// A boolean that is `kMaybe` where the semantics allow either value.
enum class Flag { kNo, kYes, kMaybe };

/// A message, as a client sees it.
struct ObservedMessage {
  std::string body;
  std::string exchange;
  std::string key;
  int priority = 0;
  std::optional<std::int64_t> expiration{};
  int delay = 0;
  std::string group{};
  /// The message's headers, except the dead-letter headers, which are parsed into the fields below.
  Table headers{};
  std::vector<Death> deaths{};
  /// Formatted as "queue reason exchange". Empty if the message was never dead-lettered.
  std::string first_death{};
  std::string last_death{};
  Flag redelivered = Flag::kMaybe;
  /// Empty if the count is unavailable or unspecified.
  std::optional<std::uint32_t> delivery_count{};
  /// The delivery tag, if a consumer received the message.
  std::optional<std::uint64_t> tag{};
};

/// The result of an operation.
struct Outcome {
  /// Empty on success. An expected outcome lists every acceptable error.
  std::set<ErrorCode> errors{};
  std::map<std::string, std::string> facts{};
  std::vector<ObservedMessage> messages{};
};

std::string to_text(const ObservedMessage& seen);
std::string to_text(const Outcome& outcome);

/// These return true if `observed` is one of the results that `expected` allows.
bool fits(const ObservedMessage& expected, const ObservedMessage& observed);
bool fits(const std::vector<ObservedMessage>& expected,
          const std::vector<ObservedMessage>& observed);
bool fits(const Outcome& expected, const Outcome& observed);

}  // namespace segue::conformance
