#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "segue/v1/types.pb.h"

namespace segue {

/// The state of a message that is not yet due. state_name() returns the names of the other states.
inline constexpr std::string_view kDelayedState = "delayed";

/// What a queue knows about a message, apart from its contents.
struct MessageStatus {
  std::string_view state = {};
  std::string_view failure_reason = {};  // of the last failed delivery
};

/// The conditions by which the CLI, the HTTP API and the console select messages. A message must
/// satisfy all of them. kFilterHelp describes the syntax.
class MessageFilter {
 public:
  /// Returns nullopt if the key is unknown. The message then matches neither key= nor key!=.
  using KeyOf = std::function<std::optional<std::string>(const v1::MessageHeader&)>;

  /// These limit the work for each message.
  static constexpr std::size_t kMaxExpressions = 100;
  static constexpr std::size_t kMaxBytes = 16 << 10;

  /// Adds conditions. Returns INVALID_CONFIG with the 1-based position of a syntax error, or if
  /// the expressions exceed a limit.
  Status add(const std::vector<std::string>& expressions);
  /// Adds the condition FIELD=VALUE, unless `value` is empty. Requires a field that holds text.
  void require(std::string field, std::string value);
  bool empty() const { return conditions_.empty(); }
  /// Returns a filter that also requires a message to be in retry backoff.
  MessageFilter only_in_backoff() const;
  /// Returns true if a condition is negated, and would accept a misspelled name or value.
  bool has_negation() const;
  /// Returns true if matches() gives the same result for any body.
  bool ignores_bodies() const;
  bool tests_state() const;
  /// Returns false if no message in this state can match.
  bool admits_state(std::string_view state) const;
  bool admits_only_delayed() const;
  /// Returns what the conditions test, such as "header.tenant", without their values.
  std::vector<std::string> fields() const;
  /// Fails if a condition may select far more than was meant, as it does after a typo or with an
  /// unset shell variable. Call before removing messages.
  Status check_values() const;
  bool matches(const v1::MessageHeader& header, std::string_view body, const KeyOf& key_of,
               const MessageStatus& status) const;

 private:
  struct Condition {
    std::string field;      // "header", or a message field such as "routing-key"
    std::string name = {};  // the header's name, if `field` is "header"
    bool present = false;   // test only whether the header exists, ignoring its value
    bool negated = false;
    bool text_only = false;
    std::string value = {};
    std::int64_t time_ms = 0;  // the value of a field that is a time
  };
  struct Parser;

  /// Ignores `condition.negated`. Requires a field other than the key.
  static bool satisfies(const Condition& condition, const v1::MessageHeader& header,
                        std::string_view body, const MessageStatus& status);

  std::vector<Condition> conditions_;
};

/// The description of the filter syntax in --help.
extern const char* const kFilterHelp;

}  // namespace segue
