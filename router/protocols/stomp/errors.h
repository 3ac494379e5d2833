#pragma once

#include <string>

#include "common/base/status.h"

namespace segue::router::stomp {

// The errors that only STOMP has. Each stands for one `message` header of RabbitMQ's ERROR frames.
// As there, the codes from kBadCommand on leave the connection open.
inline constexpr Code kBadConnect{800};
inline constexpr Code kVersionMismatch{801};
inline constexpr Code kIllegalCommand{802};
inline constexpr Code kDuplicateId{803};
inline constexpr Code kBadCommand{804};
inline constexpr Code kBadValue{805};
inline constexpr Code kMissingHeader{806};
inline constexpr Code kInvalidHeader{807};
inline constexpr Code kMissingDestination{808};
inline constexpr Code kInvalidDestination{809};
inline constexpr Code kUnknownDestination{810};
inline constexpr Code kMissingDurableId{811};
inline constexpr Code kMissingId{812};
inline constexpr Code kInvalidId{813};
inline constexpr Code kNothingToUnsubscribe{814};
inline constexpr Code kNothingToAck{815};
inline constexpr Code kSubscriptionCancelled{816};
inline constexpr Code kMissingTransaction{817};
inline constexpr Code kBadTransaction{818};

inline bool closes_connection(const Status& error) {
  return error.code() < kBadCommand;
}

/// The `message` header and the body of an ERROR frame.
struct ErrorText {
  std::string message;
  std::string body;
};
ErrorText text_of(const Status& error);

}  // namespace segue::router::stomp
