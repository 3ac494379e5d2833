#include "router/protocols/mqtt/codec/packets.h"

#include <fmt/format.h>

#include <algorithm>
#include <bitset>

#include "common/base/utf8.h"
#include "common/names/mqtt_topics.h"
#include "common/proto_helpers/error_cause.h"
#include "common/text/parse_integer.h"
#include "router/base/errors.h"
#include "router/wire/big_endian.h"

namespace segue::router::mqtt {

namespace {

// These two limit the memory and the time for parsing one packet.
constexpr std::size_t kMaxPropertyBytes = 128 << 10;
constexpr std::size_t kMaxFiltersPerPacket = 10'000;
constexpr std::size_t kMaxVariableIntegerBytes = 4;

enum class Encoding : std::uint8_t {
  kFlag,
  kTwoBytes,
  kFourBytes,
  kVariable,
  kText,
  kBinary,
  kPair
};

struct PropertyRule {
  PropertyId id;
  Encoding encoding;
  unsigned packets;  // the packets in which a client may send it, as a set of bits
  std::uint32_t min = 0;
};

template <typename... Types>
constexpr unsigned set_of(Types... types) {
  return ((1u << static_cast<unsigned>(types)) | ... | 0u);
}

constexpr unsigned kMessagePackets = set_of(Type::kPublish, Type::kWill);
constexpr unsigned kReasonPackets =
    set_of(Type::kPubAck, Type::kPubRec, Type::kPubRel, Type::kPubComp, Type::kDisconnect);

constexpr PropertyRule kPropertyRules[] = {
    {PropertyId::kPayloadFormat, Encoding::kFlag, kMessagePackets},
    {PropertyId::kMessageExpiry, Encoding::kFourBytes, kMessagePackets},
    {PropertyId::kContentType, Encoding::kText, kMessagePackets},
    {PropertyId::kResponseTopic, Encoding::kText, kMessagePackets},
    {PropertyId::kCorrelationData, Encoding::kBinary, kMessagePackets},
    {PropertyId::kSubscriptionId, Encoding::kVariable, set_of(Type::kSubscribe, Type::kPublish), 1},
    {PropertyId::kSessionExpiry, Encoding::kFourBytes, set_of(Type::kConnect, Type::kDisconnect)},
    {PropertyId::kAssignedClientId, Encoding::kText, set_of()},
    {PropertyId::kServerKeepAlive, Encoding::kTwoBytes, set_of()},
    {PropertyId::kAuthenticationMethod, Encoding::kText, set_of(Type::kConnect)},
    {PropertyId::kAuthenticationData, Encoding::kBinary, set_of(Type::kConnect)},
    {PropertyId::kRequestProblemInformation, Encoding::kFlag, set_of(Type::kConnect)},
    {PropertyId::kWillDelay, Encoding::kFourBytes, set_of(Type::kWill)},
    {PropertyId::kRequestResponseInformation, Encoding::kFlag, set_of(Type::kConnect)},
    {PropertyId::kServerReference, Encoding::kText, set_of(Type::kDisconnect)},
    {PropertyId::kReasonString, Encoding::kText, kReasonPackets},
    {PropertyId::kReceiveMaximum, Encoding::kTwoBytes, set_of(Type::kConnect), 1},
    {PropertyId::kTopicAliasMaximum, Encoding::kTwoBytes, set_of(Type::kConnect)},
    {PropertyId::kTopicAlias, Encoding::kTwoBytes, set_of(Type::kPublish)},
    {PropertyId::kUserProperty, Encoding::kPair, ~0u},
    {PropertyId::kMaximumPacketSize, Encoding::kFourBytes, set_of(Type::kConnect), 1},
};

const PropertyRule* find_rule(PropertyId id) {
  const auto* const rule = std::ranges::find(kPropertyRules, id, &PropertyRule::id);
  return rule == std::end(kPropertyRules) ? nullptr : rule;
}

std::size_t width_of(Encoding encoding) {
  return encoding == Encoding::kFlag ? 1 : encoding == Encoding::kTwoBytes ? 2 : 4;
}

/// Reads the fields of a packet, and keeps the first violation. Later reads return empty values.
class PacketReader {
 public:
  PacketReader(std::string_view body, Version version) : input_(body), version_(version) {}

  void require(bool condition, const char* text, Reason reason = Reason::kMalformedPacket) {
    // After a failed read, `condition` was computed from empty values, so it must be ignored.
    if (condition || !input_.ok()) return;
    violation_ = Outcome{reason, text};
    input_.fail();
  }
  /// Returns the first violation, which includes missing and surplus bytes.
  Violation finish() {
    require(at_end(), "the packet has bytes after its last field");
    if (violation_ || input_.ok()) return violation_;
    return Outcome{Reason::kMalformedPacket, "the packet ends in the middle of a field"};
  }

  void set_version(Version version) { version_ = version; }
  bool at_end() const { return input_.at_end(); }
  std::string_view rest() { return input_.bytes(input_.rest().size()); }
  std::uint8_t byte() { return static_cast<std::uint8_t>(input_.number(1)); }
  std::uint16_t two_bytes() { return static_cast<std::uint16_t>(input_.number(2)); }
  std::string_view binary() { return input_.bytes(two_bytes()); }

  std::uint16_t packet_id() {
    const std::uint16_t id = two_bytes();
    require(id != 0, "the packet id is 0", Reason::kProtocolError);
    return id;
  }

  std::string_view text() {
    const std::string_view value = binary();
    require(is_valid_string(value), "a string is not UTF-8, or contains U+0000");
    return value;
  }

  std::uint32_t variable_integer() {
    std::uint32_t value = 0;
    for (std::size_t index = 0; index < kMaxVariableIntegerBytes; ++index) {
      const std::uint32_t digit = byte();
      value |= (digit & 0x7F) << (7 * index);
      if (digit >= 0x80) continue;
      require(digit != 0 || index == 0 || version_ != Version::k5,
              "a variable byte integer is not in its shortest form");
      return value;
    }
    require(false, "a variable byte integer has more than four bytes");
    return 0;
  }

  void read_properties(Type packet, PropertyList& list) {
    if (version_ != Version::k5) return;
    const std::size_t length = variable_integer();
    require(length <= input_.rest().size(), "the properties are longer than the packet");
    require(length <= kMaxPropertyBytes, "the properties exceed 128 KiB", Reason::kPacketTooLarge);
    const std::size_t end = input_.ok() ? input_.rest().size() - length : 0;
    std::bitset<256> seen;
    while (input_.rest().size() > end) {
      const std::uint8_t id = byte();
      const PropertyRule* const rule = find_rule(PropertyId{id});
      const bool allowed = rule != nullptr && (rule->packets & set_of(packet)) != 0;
      require(allowed, "a property is unknown, or not allowed in this packet");
      if (!allowed) return;
      require(!seen[id], "a property appears twice", Reason::kProtocolError);
      seen[id] = rule->encoding != Encoding::kPair;
      list.entries.push_back(property(*rule));
    }
    require(input_.rest().size() == end, "a property ends after the property list");
  }

 private:
  PropertyList::Entry property(const PropertyRule& rule) {
    PropertyList::Entry entry{rule.id};
    if (rule.encoding == Encoding::kPair) entry.name = text();
    if (rule.encoding >= Encoding::kText) {
      entry.text = rule.encoding == Encoding::kBinary ? binary() : text();
    } else if (rule.encoding == Encoding::kVariable) {
      entry.number = variable_integer();
    } else {
      entry.number = static_cast<std::uint32_t>(input_.number(width_of(rule.encoding)));
    }
    require(entry.number >= rule.min && (rule.encoding != Encoding::kFlag || entry.number <= 1),
            "the value of a property is out of range", Reason::kProtocolError);
    require(rule.id != PropertyId::kResponseTopic || is_valid_topic(entry.text),
            "the response topic is empty or contains a wildcard", Reason::kProtocolError);
    return entry;
  }

  Reader input_;
  Version version_;
  Violation violation_;
};

void append_text(std::string& to, std::string_view text) {
  append_number(to, text.size(), 2);
  to += text;
}

bool has_valid_flags(Type type, std::uint8_t flags, Version version) {
  if (type == Type::kWill) return false;
  // MQTT 3.1 ignores the flags that a packet does not use, and sets DUP on any packet that it
  // resends.
  if (type == Type::kPublish || version == Version::k31) return true;
  const bool has_qos_1 =
      type == Type::kPubRel || type == Type::kSubscribe || type == Type::kUnsubscribe;
  return flags == (has_qos_1 ? 2 : 0);
}

void read_will(PacketReader& reader, std::uint8_t flags, Publish& will) {
  will.qos = flags >> 3 & 3;
  will.retain = (flags & 0x20) != 0;
  reader.require(will.qos <= 2, "the will's QoS is 3");
  reader.read_properties(Type::kWill, will.properties);
  will.topic = reader.text();
  reader.require(is_valid_topic(will.topic) && will.topic.size() <= kMaxTopicBytes,
                 "the will's topic must have 1 to 255 bytes, and no wildcard",
                 Reason::kInvalidTopic);
  will.payload = reader.binary();
}

void read_options(PacketReader& reader, Version version, Subscribe::Entry& entry) {
  const std::uint8_t options = reader.byte();
  reader.require((options & (version == Version::k5 ? 0xC0 : 0xFC)) == 0,
                 "a reserved bit of the subscription options is set");
  entry.options.qos = options & 3;
  entry.options.no_local = (options & 4) != 0;
  entry.options.retain_as_published = (options & 8) != 0;
  entry.retain_handling = static_cast<Subscribe::RetainHandling>(options >> 4 & 3);
  reader.require(entry.options.qos <= 2 && (options >> 4 & 3) <= 2,
                 "the QoS or the Retain Handling is 3", Reason::kProtocolError);
  reader.require(!entry.options.no_local || !is_shared_filter(entry.filter),
                 "a shared subscription cannot have the No Local option", Reason::kProtocolError);
}

}  // namespace

namespace {

Outcome translate(const v1::Error& error) {
  const Cause& cause = error.cause();
  if (cause.reason() == Cause::CONSUMER_DISPLACED) return {Reason::kSessionTakenOver, error.text()};
  const std::uint64_t number =
      cause.arguments().empty() ? 0 : parse_integer<std::uint64_t>(cause.arguments(0)).value_or(0);
  if (cause.reason() == Cause::VHOST_FULL)
    return {Reason::kQuotaExceeded, error.text(), Outcome::Full::kVhost, {}, number};
  if (cause.reason() == Cause::QUEUE_STOPPED) {
    return {.reason = Reason::kServerUnavailable,
            .text = error.text(),
            .full = Outcome::Full::kQueue,
            .queue = QueueId(number)};
  }
  if (cause.reason() == Cause::DISK_FULL && cause.arguments_size() == 1) {
    return {Reason::kServerUnavailable, error.text(), Outcome::Full::kDisk,
            ShardId(static_cast<std::uint16_t>(number))};
  }
  switch (code_from_number(error.code())) {
    case Code::kStaleEpoch:
      return {Reason::kSessionTakenOver, error.text()};
    case Code::kAccessRefused:
      return {Reason::kNotAuthorized, error.text()};
    case Code::kQueueFull:
    case Code::kResourceError:
    case Code::kNotAllowed:
      return {Reason::kQuotaExceeded, error.text()};
    case Code::kContentTooLarge:
    case Code::kNotFound:
    case Code::kResourceLocked:
    case Code::kPreconditionFailed:
    case Code::kNotImplemented:
      return {Reason::kImplementationError, error.text()};
    default:
      return {Reason::kServerUnavailable, error.text()};
  }
}

}  // namespace

Outcome outcome_of(const v1::Error& error) {
  Outcome outcome = translate(error);
  outcome.is_retryable |= is_retryable(code_from_number(error.code()), error.cause());
  return outcome;
}

// ---- properties

const PropertyList::Entry* PropertyList::find(PropertyId id) const {
  const auto found = std::ranges::find(entries, id, &Entry::id);
  return found == entries.end() ? nullptr : &*found;
}

void append_variable_integer(std::string& to, std::size_t value) {
  for (; value >= 0x80; value >>= 7) to.push_back(static_cast<char>(value | 0x80));
  to.push_back(static_cast<char>(value));
}

void append_property(std::string& to, PropertyId id, std::uint32_t number) {
  to.push_back(static_cast<char>(id));
  const Encoding encoding = find_rule(id)->encoding;
  if (encoding == Encoding::kVariable) return append_variable_integer(to, number);
  append_number(to, number, width_of(encoding));
}

void append_property(std::string& to, PropertyId id, std::string_view text) {
  to.push_back(static_cast<char>(id));
  append_text(to, text);
}

void append_user_property(std::string& to, std::string_view name, std::string_view value) {
  append_property(to, PropertyId::kUserProperty, name);
  append_text(to, value);
}

bool is_valid_string(std::string_view text) {
  return text.size() <= UINT16_MAX && text.find('\0') == std::string_view::npos && is_utf8(text);
}

// ---- packets

Violation peek_packet(InputBuffer& input, Version version, std::size_t max_bytes,
                      std::optional<Packet>& packet) {
  // The fixed header ends with the first byte of the length whose highest bit is clear.
  std::optional<std::string_view> header = input.peek(2);
  while (header && (header->back() & 0x80) != 0 && header->size() <= kMaxVariableIntegerBytes)
    header = input.peek(header->size() + 1);
  if (!header) return {};
  PacketReader reader(*header, version);
  const std::uint8_t first = reader.byte();
  const auto type = static_cast<Type>(first >> 4);
  const std::uint8_t flags = first & 0x0F;
  reader.require(has_valid_flags(type, flags, version), "the packet's type or flags are reserved");
  const std::size_t size = header->size() + reader.variable_integer();
  if (Violation violation = reader.finish()) return violation;
  if (size > max_bytes) {
    return Outcome{Reason::kPacketTooLarge,
                   fmt::format("the packet has {} bytes, and the limit is {}", size, max_bytes)};
  }
  if (const auto bytes = input.peek(size))
    packet = Packet{type, flags, bytes->substr(header->size()), size};
  return {};
}

std::size_t packet_size(std::string_view bytes) {
  std::size_t length = 0;
  for (std::size_t i = 1; i < bytes.size() && i <= kMaxVariableIntegerBytes; ++i) {
    length |= static_cast<std::size_t>(bytes[i] & 0x7F) << 7 * (i - 1);
    if ((bytes[i] & 0x80) == 0) return 1 + i + length;
  }
  return 0;
}

Violation parse(const Packet& packet, Connect& connect) {
  PacketReader reader(packet.body, Version::k311);
  const std::string_view protocol = reader.binary();
  const std::uint8_t level = reader.byte();
  const Version version{static_cast<std::uint8_t>(level & 0x7F)};
  connect.is_bridge = level >= 0x80;
  reader.require(protocol == "MQTT" || protocol == "MQIsdp", "the protocol name is not MQTT");
  const bool is_old = protocol == "MQIsdp";
  const bool supported =
      is_old ? version == Version::k31
             : version == Version::k311 || (version == Version::k5 && !connect.is_bridge);
  reader.require(supported, "this MQTT version is not supported; use 3.1, 3.1.1 or 5",
                 Reason::kUnsupportedVersion);
  if (supported) reader.set_version(connect.version = version);

  const std::uint8_t flags = reader.byte();
  const bool has_will = (flags & 0x04) != 0;
  const bool has_password = (flags & 0x40) != 0;
  const bool has_user = (flags & 0x80) != 0;
  connect.clean_start = (flags & 0x02) != 0;
  reader.require(is_old || (flags & 0x01) == 0, "the reserved connect flag is set");
  reader.require(is_old || has_will || (flags & 0x38) == 0,
                 "a will's QoS or retain flag is set without one");
  reader.require(has_user || !has_password || version != Version::k311,
                 "there is a password but no user name");
  connect.keep_alive_seconds = reader.two_bytes();
  reader.read_properties(Type::kConnect, connect.properties);
  connect.client_id = reader.text();
  if (has_will) read_will(reader, flags, connect.will.emplace());
  // In MQTT 3.1, the packet may end before the fields that its flags announce.
  if (has_user && !(is_old && reader.at_end())) connect.user = reader.text();
  if (has_password && !(is_old && reader.at_end())) connect.password = reader.binary();
  reader.require(connect.properties.find(PropertyId::kAuthenticationMethod) == nullptr,
                 "enhanced authentication is not supported; send a password or a token",
                 Reason::kBadAuthenticationMethod);
  reader.require(connect.properties.find(PropertyId::kAuthenticationData) == nullptr,
                 "there is authentication data but no method", Reason::kProtocolError);
  return reader.finish();
}

Violation parse(const Packet& packet, Version version, Publish& publish) {
  PacketReader reader(packet.body, version);
  publish.qos = packet.flags >> 1 & 3;
  publish.retain = (packet.flags & 1) != 0;
  reader.require(publish.qos <= 2, "the QoS is 3");
  reader.require(publish.qos > 0 || (packet.flags & 8) == 0 || version == Version::k31,
                 "a QoS 0 message has the DUP flag");
  publish.topic = reader.text();
  if (publish.qos > 0) publish.packet_id = reader.packet_id();
  reader.read_properties(Type::kPublish, publish.properties);
  reader.require(publish.properties.find(PropertyId::kSubscriptionId) == nullptr,
                 "a client cannot publish a subscription id", Reason::kProtocolError);
  reader.require(!publish.topic.empty() || publish.properties.find(PropertyId::kTopicAlias),
                 "the topic is empty", Reason::kProtocolError);
  reader.require(!has_wildcard(publish.topic), "the topic contains a wildcard",
                 Reason::kInvalidTopic);
  publish.payload = reader.rest();
  return reader.finish();
}

Violation parse(const Packet& packet, Version version, Ack& ack) {
  PacketReader reader(packet.body, version);
  if (packet.type != Type::kDisconnect) ack.packet_id = reader.packet_id();
  if (version == Version::k5 && !reader.at_end()) ack.reason = Reason{reader.byte()};
  if (!reader.at_end()) reader.read_properties(packet.type, ack.properties);
  return reader.finish();
}

Violation parse(const Packet& packet, Version version, Subscribe& subscribe) {
  PacketReader reader(packet.body, version);
  subscribe.packet_id = reader.packet_id();
  PropertyList properties;
  reader.read_properties(packet.type, properties);
  const std::uint32_t id = properties.number_or(PropertyId::kSubscriptionId, 0);
  reader.require(!reader.at_end(), "the packet has no topic filter", Reason::kProtocolError);
  while (!reader.at_end()) {
    Subscribe::Entry& entry = subscribe.entries.emplace_back();
    entry.filter = reader.text();
    entry.options.id = id;
    reader.require(is_valid_filter(entry.filter),
                   "a topic filter is empty, has a misplaced wildcard, or starts with $share/ but "
                   "is not $share/GROUP/FILTER");
    if (packet.type == Type::kSubscribe) read_options(reader, version, entry);
    reader.require(subscribe.entries.size() <= kMaxFiltersPerPacket,
                   "the packet has more than 10,000 topic filters", Reason::kQuotaExceeded);
  }
  return reader.finish();
}

}  // namespace segue::router::mqtt
