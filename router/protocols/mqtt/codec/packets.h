#pragma once

// The packets that a client sends, as specified in MQTT 3.1.1 and 5.0 (OASIS, chapters 2 and 3),
// and in MQTT 3.1 (IBM).
// All views point into the connection's input.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "router/wire/buffered_socket.h"

namespace segue::router::mqtt {

enum class Version : std::uint8_t { k31 = 3, k311 = 4, k5 = 5 };

enum class Type : std::uint8_t {
  kWill = 0,  // not a packet; selects the properties of a will
  kConnect,
  kConnAck,
  kPublish,
  kPubAck,
  kPubRec,
  kPubRel,
  kPubComp,
  kSubscribe,
  kSubAck,
  kUnsubscribe,
  kUnsubAck,
  kPingReq,
  kPingResp,
  kDisconnect,
  kAuth,
};

/// The reason codes of MQTT 5. In a SUBACK, the values 0 to 2 are the granted QoS.
enum class Reason : std::uint8_t {
  kSuccess = 0x00,
  kNoMatchingSubscribers = 0x10,
  kNoSubscriptionExisted = 0x11,
  kUnspecifiedError = 0x80,
  kMalformedPacket = 0x81,
  kProtocolError = 0x82,
  kImplementationError = 0x83,
  kUnsupportedVersion = 0x84,
  kInvalidClientId = 0x85,
  kBadCredentials = 0x86,
  kNotAuthorized = 0x87,
  kServerUnavailable = 0x88,
  kShuttingDown = 0x8B,
  kBadAuthenticationMethod = 0x8C,
  kKeepAliveTimeout = 0x8D,
  kSessionTakenOver = 0x8E,
  kInvalidFilter = 0x8F,
  kInvalidTopic = 0x90,
  kPacketIdNotFound = 0x92,
  kInvalidTopicAlias = 0x94,
  kPacketTooLarge = 0x95,
  kQuotaExceeded = 0x97,
  kAdministrativeAction = 0x98,
};

inline bool is_error(Reason reason) {
  return reason >= Reason::kUnspecifiedError;
}

/// Returns true if the operation may have taken effect, and may succeed on another connection.
inline bool is_temporary(Reason reason) {
  return reason == Reason::kServerUnavailable || reason == Reason::kShuttingDown ||
         reason == Reason::kSessionTakenOver || reason == Reason::kAdministrativeAction;
}

/// A reason code, and an explanation for the client and the log.
struct Outcome {
  /// What has no space left, if that is the cause.
  enum class Full : std::uint8_t { kNothing, kDisk, kVhost, kQueue };

  Reason reason = Reason::kSuccess;
  std::string text = {};
  Full full = Full::kNothing;
  ShardId shard = {};              // for kDisk, a shard on that disk
  std::uint64_t needed_bytes = 0;  // for kVhost, the size of the copies that did not fit, or 0
  QueueId queue = {};              // for kQueue, the queue that is stopped
  /// See router::is_retryable().
  bool is_retryable = reason == Reason::kServerUnavailable || reason == Reason::kShuttingDown;
};

/// Translates an error of the session core. kServerUnavailable means that a retry may succeed, and
/// that the operation may have taken effect.
Outcome outcome_of(const v1::Error& error);

enum class PropertyId : std::uint8_t {
  kPayloadFormat = 0x01,
  kMessageExpiry = 0x02,
  kContentType = 0x03,
  kResponseTopic = 0x08,
  kCorrelationData = 0x09,
  kSubscriptionId = 0x0B,
  kSessionExpiry = 0x11,
  kAssignedClientId = 0x12,
  kServerKeepAlive = 0x13,
  kAuthenticationMethod = 0x15,
  kAuthenticationData = 0x16,
  kRequestProblemInformation = 0x17,
  kWillDelay = 0x18,
  kRequestResponseInformation = 0x19,
  kServerReference = 0x1C,
  kReasonString = 0x1F,
  kReceiveMaximum = 0x21,
  kTopicAliasMaximum = 0x22,
  kTopicAlias = 0x23,
  kUserProperty = 0x26,
  kMaximumPacketSize = 0x27,
};

/// The properties of one packet, in their original order. Always empty in MQTT 3.1.1.
struct PropertyList {
  struct Entry {
    PropertyId id;
    std::uint32_t number = 0;
    std::string_view text = {};
    std::string_view name = {};  // of a user property
  };

  const Entry* find(PropertyId id) const;
  std::uint32_t number_or(PropertyId id, std::uint32_t fallback) const {
    const Entry* const entry = find(id);
    return entry == nullptr ? fallback : entry->number;
  }

  std::vector<Entry> entries;
};

/// Each appends one property in its wire format. Requires a value that fits the property's type.
void append_property(std::string& to, PropertyId id, std::uint32_t number);
void append_property(std::string& to, PropertyId id, std::string_view text);
void append_user_property(std::string& to, std::string_view name, std::string_view value);
void append_variable_integer(std::string& to, std::size_t value);

/// Returns true if `text` is UTF-8 without U+0000, and has at most 65,535 bytes.
bool is_valid_string(std::string_view text);

/// A packet whose body has not been parsed yet.
struct Packet {
  Type type;
  std::uint8_t flags;
  std::string_view body;
  std::size_t size;  // includes the fixed header
};

struct Publish {
  std::string_view topic;
  std::uint8_t qos = 0;
  bool retain = false;
  std::uint16_t packet_id = 0;
  PropertyList properties;
  std::string_view payload;
};

struct Connect {
  /// Also set if a later field is malformed, because it selects the format of the reply.
  Version version = Version::k311;
  /// True for a Mosquitto bridge, which sets the highest bit of the protocol level. It expects No
  /// Local and Retain As Published on all its subscriptions.
  bool is_bridge = false;
  bool clean_start = false;
  std::uint16_t keep_alive_seconds = 0;
  PropertyList properties;
  std::string_view client_id;
  std::optional<Publish> will;
  std::string_view user;
  std::string_view password;
};

/// A PUBACK, PUBREC, PUBREL, PUBCOMP or DISCONNECT.
struct Ack {
  std::uint16_t packet_id = 0;  // 0 in a DISCONNECT
  Reason reason = Reason::kSuccess;
  PropertyList properties;
};

/// The options of a subscription that apply to each of its deliveries.
struct SubscriptionOptions {
  std::uint8_t qos = 0;
  bool no_local = false;
  bool retain_as_published = false;
  std::uint32_t id = 0;  // the Subscription Identifier, or 0
};

/// A SUBSCRIBE or UNSUBSCRIBE. It owns its strings, because handling it can take several requests.
struct Subscribe {
  enum class RetainHandling : std::uint8_t { kAlways, kIfNew, kNever };
  struct Entry {
    std::string filter;
    SubscriptionOptions options = {};
    RetainHandling retain_handling = RetainHandling::kNever;
  };

  std::uint16_t packet_id = 0;
  std::vector<Entry> entries;
};

/// The error that ends the connection, if there is one.
using Violation = std::optional<Outcome>;

/// Sets `packet` if all of the next packet has arrived. Does not consume it.
Violation peek_packet(InputBuffer& input, Version version, std::size_t max_bytes,
                      std::optional<Packet>& packet);
/// Returns the size of the packet at the start of `bytes`, or 0 if its fixed header is incomplete
/// or malformed.
std::size_t packet_size(std::string_view bytes);

/// Each parses untrusted input, and checks all rules that do not depend on earlier packets.
Violation parse(const Packet& packet, Connect& connect);
Violation parse(const Packet& packet, Version version, Publish& publish);
Violation parse(const Packet& packet, Version version, Ack& ack);
Violation parse(const Packet& packet, Version version, Subscribe& subscribe);

}  // namespace segue::router::mqtt
