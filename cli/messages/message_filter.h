#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/messages/redrive.h"
#include "segue/message.h"

namespace segue::cli {

/// The --filter conditions of `browse`, `move` and `export`. A message must satisfy all of them.
///
/// The syntax is described in kFilterHelp.
class MessageFilter {
 public:
  /// Adds a condition. Returns INVALID_CONFIG with the 1-based position of a syntax error.
  Status add(std::string_view expression);
  bool empty() const { return conditions_.empty(); }
  bool matches(const client::MessageHeader& header) const;
  bool matches(std::string_view exchange, std::string_view routing_key,
               const client::Properties& properties) const;

 private:
  struct Condition {
    std::string field;     // "header", or a message field such as "routing-key"
    std::string name;      // the header's name, if `field` is "header"
    bool present = false;  // test only whether the header exists, ignoring its value
    bool negated = false;
    bool text_only = false;
    std::string value;
  };
  struct Parser;

  static bool satisfies(const Condition& condition, std::string_view exchange,
                        std::string_view routing_key, const client::Properties& properties);

  std::vector<Condition> conditions_;
};

/// Returns nullopt for a message that was never dead-lettered.
std::optional<LastDeath> last_death_in(const client::Properties& properties);

/// The description of the filter syntax in --help.
extern const char* const kFilterHelp;

}  // namespace segue::cli
