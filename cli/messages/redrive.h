#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "segue/message.h"

namespace segue::cli {

/// The destination and headers of a message published by `segue move`.
struct RedrivePlan {
  /// The destination. If neither `to_queue` nor `to_exchange` is set, the message returns to the
  /// last queue that dead-lettered it, or to the first with `back_to_first`.
  std::optional<std::string> to_queue;
  std::optional<std::string> to_exchange;
  bool back_to_first = false;
  /// The key for `to_exchange`. Defaults to the original key from x-death, or else the current key.
  std::optional<std::string> routing_key;
  /// Keeps the dead-letter headers, such as x-death. They are normally removed when a message
  /// returns to its original queue, because the broker could mistake the next dead-lettering for a
  /// cycle and drop the message.
  bool keep_headers = false;
};

/// Returns the first or last queue that dead-lettered the message, or nullopt if no header names
/// one.
std::optional<std::string> death_queue(const client::Properties& properties, bool first);

/// Returns the header for republishing a message. Sets the mandatory flag and removes the delay and
/// x-deduplication-id. A redrive (returning a dead letter to its original queue) records the
/// original route in x-original-exchange and x-original-routing-key. Returns nullopt for a redrive
/// if the original queue is unknown.
std::optional<client::MessageHeader> redriven(const RedrivePlan& plan,
                                              const client::MessageHeader& header);

/// Returns a display name such as "queue 'a'" or "exchange 'b'".
std::string destination_name(const client::MessageHeader& header);

}  // namespace segue::cli
