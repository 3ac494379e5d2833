#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace segue::client {

/// Codes below 600 match AMQP 0-9-1 reply codes, and codes from 600 are specific to Segue. Codes
/// from 800 originate in the client library.
enum class ErrorCode : std::uint16_t {
  kContentTooLarge = 311,     // the message or request exceeds the router's size limit
  kNoRoute = 312,             // a mandatory message matched no queue
  kConnectionForced = 320,    // the broker closed the session
  kAccessRefused = 403,       // login failed, permission is missing or the name is reserved
  kNotFound = 404,            // no such queue or exchange
  kResourceLocked = 405,      // another session owns this exclusive queue
  kPreconditionFailed = 406,  // conflicting attributes, or an already settled delivery tag
  kFrameError = 501,          // a malformed frame
  kChannelError = 504,
  kResourceError = 506,
  kNotAllowed = 530,
  kNotImplemented = 540,
  kInternalError = 541,
  kShardUnavailable = 600,  // the queue's node stayed unreachable until the deadline
  kQueueFull = 601,         // the queue is at its length limit and rejects publishes
  kNoCredit = 602,
  kStaleEpoch = 603,
  kCatalogUnavailable = 604,  // declares and deletes are temporarily unavailable
  kTimeout = 605,             // no reply in time; the operation may have taken effect
  kShardBlocked = 606,        // the queue's node is low on memory or disk space

  kWindowFull = 800,       // the limit on unconfirmed messages is reached
  kClosed = 801,           // the connection, consumer or publisher was closed
  kDisconnected = 802,     // no router is reachable, or the session was lost; retryable
  kInvalidArgument = 803,  // rejected by the client before anything was sent
};

/// Returns a name such as "NOT_FOUND", or "UNKNOWN" for an unrecognized code.
std::string_view error_code_name(ErrorCode code);

/// Tells apart some errors that share a code.
enum class ErrorReason {
  kOther,
  kNoSuchObject,     // kNotFound: no queue or exchange has the name
  kHandshakeFailed,  // kDisconnected: a key is wrong, or only one side encrypts
  kOtherProtocol,    // kDisconnected: the port is for another protocol, such as AMQP
};

/// Why an operation failed.
struct Error {
  ErrorCode code = ErrorCode::kInternalError;
  /// The queue, exchange, endpoint or field concerned; may be empty.
  std::string entity;
  /// A human-readable explanation. Programs should test `code` and `reason` instead.
  std::string text;
  ErrorReason reason = ErrorReason::kOther;

  std::string_view name() const { return error_code_name(code); }
  /// Formats the error for logging, for example "NOT_FOUND: no queue 'a'".
  std::string to_string() const;

  bool operator==(const Error&) const = default;
};

}  // namespace segue::client
