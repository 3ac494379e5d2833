#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "segue/v1/types.pb.h"

namespace segue {

/// The destination and headers of a message that is moved out of a queue.
struct RedrivePlan {
  /// The destination. If neither `to_queue` nor `to_exchange` is set, the message returns to the
  /// queue that most recently dead-lettered it. `back_to_first` selects the earliest such queue
  /// instead.
  std::optional<std::string> to_queue;
  std::optional<std::string> to_exchange;
  bool back_to_first = false;
  /// The key for `to_exchange`. Defaults to the original key from x-death, or else the current key.
  std::optional<std::string> routing_key;
  /// If true, keeps the dead-letter headers, such as x-death, until the next death replaces them.
  bool keep_headers = false;
};

/// Returns the header for republishing a message. Sets the mandatory flag and removes the delay and
/// x-deduplication-id.
///
/// If `plan` has no destination, the message goes back to the queue that dead-lettered it. Returns
/// nullopt if that queue is unknown. Unless `keep_headers` is set, such a message's original route
/// is saved in x-original-exchange and x-original-routing-key.
std::optional<v1::MessageHeader> redriven(const RedrivePlan& plan, const v1::MessageHeader& header);

/// The latest dead-lettering of a message, according to its header x-death.
struct LastDeath {
  std::string queue;
  std::string reason;        // "rejected", "expired", "maxlen" or "delivery_limit"
  std::int64_t time_ms = 0;  // of the first death in that queue for that reason
  std::int64_t count = 1;
  std::string error = {};  // the last reason that a consumer has given
};

/// Returns nullopt for a message that was never dead-lettered.
std::optional<LastDeath> last_death_of(const v1::Properties& properties);

/// How often the consumers of one queue have rejected a message.
struct Rejections {
  std::string_view queue;
  std::int64_t count;
};

/// Returns the rejections since the message was last published. The result refers to `header`.
std::vector<Rejections> rejections_of(const v1::MessageHeader& header);

}  // namespace segue
