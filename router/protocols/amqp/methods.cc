#include "router/protocols/amqp/methods.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/check.h"
#include "router/base/errors.h"
#include "router/rabbitmq/strings.h"

namespace segue::router::amqp {

namespace {

using enum MethodId;
using Type = MethodSpec::Type;

struct Signature {
  MethodId id;
  std::string_view name;
  std::string_view fields;
};

constexpr Signature kSignatures[] = {
    {kConnectionStart, "connection.start",
     "octet version-major, octet version-minor, table server-properties, longstr mechanisms, "
     "longstr locales"},
    {kConnectionStartOk, "connection.start-ok",
     "table client-properties, shortstr mechanism, longstr response, shortstr locale"},
    {kConnectionSecure, "connection.secure", "longstr challenge"},
    {kConnectionSecureOk, "connection.secure-ok", "longstr response"},
    {kConnectionTune, "connection.tune", "short channel-max, long frame-max, short heartbeat"},
    {kConnectionTuneOk, "connection.tune-ok", "short channel-max, long frame-max, short heartbeat"},
    {kConnectionOpen, "connection.open",
     "shortstr virtual-host, shortstr reserved-1, bit reserved-2"},
    {kConnectionOpenOk, "connection.open-ok", "shortstr reserved-1"},
    {kConnectionClose, "connection.close",
     "short reply-code, shortstr reply-text, short class-id, short method-id"},
    {kConnectionCloseOk, "connection.close-ok", ""},
    {kConnectionBlocked, "connection.blocked", "shortstr reason"},
    {kConnectionUnblocked, "connection.unblocked", ""},
    {kConnectionUpdateSecret, "connection.update-secret", "longstr new-secret, shortstr reason"},
    {kConnectionUpdateSecretOk, "connection.update-secret-ok", ""},
    {kChannelOpen, "channel.open", "shortstr reserved-1"},
    {kChannelOpenOk, "channel.open-ok", "longstr reserved-1"},
    {kChannelFlow, "channel.flow", "bit active"},
    {kChannelFlowOk, "channel.flow-ok", "bit active"},
    {kChannelClose, "channel.close",
     "short reply-code, shortstr reply-text, short class-id, short method-id"},
    {kChannelCloseOk, "channel.close-ok", ""},
    {kAccessRequest, "access.request",
     "shortstr realm, bit exclusive, bit passive, bit active, bit write, bit read"},
    {kAccessRequestOk, "access.request-ok", "short ticket"},
    {kExchangeDeclare, "exchange.declare",
     "short reserved-1, shortstr exchange, shortstr type, bit passive, bit durable, bit "
     "auto-delete, bit internal, bit no-wait, table arguments"},
    {kExchangeDeclareOk, "exchange.declare-ok", ""},
    {kExchangeDelete, "exchange.delete",
     "short reserved-1, shortstr exchange, bit if-unused, bit no-wait"},
    {kExchangeDeleteOk, "exchange.delete-ok", ""},
    {kExchangeBind, "exchange.bind",
     "short reserved-1, shortstr destination, shortstr source, shortstr routing-key, bit no-wait, "
     "table arguments"},
    {kExchangeBindOk, "exchange.bind-ok", ""},
    {kExchangeUnbind, "exchange.unbind",
     "short reserved-1, shortstr destination, shortstr source, shortstr routing-key, bit no-wait, "
     "table arguments"},
    {kExchangeUnbindOk, "exchange.unbind-ok", ""},
    {kQueueDeclare, "queue.declare",
     "short reserved-1, shortstr queue, bit passive, bit durable, bit exclusive, bit auto-delete, "
     "bit no-wait, table arguments"},
    {kQueueDeclareOk, "queue.declare-ok",
     "shortstr queue, long message-count, long consumer-count"},
    {kQueueBind, "queue.bind",
     "short reserved-1, shortstr queue, shortstr exchange, shortstr routing-key, bit no-wait, "
     "table arguments"},
    {kQueueBindOk, "queue.bind-ok", ""},
    {kQueuePurge, "queue.purge", "short reserved-1, shortstr queue, bit no-wait"},
    {kQueuePurgeOk, "queue.purge-ok", "long message-count"},
    {kQueueDelete, "queue.delete",
     "short reserved-1, shortstr queue, bit if-unused, bit if-empty, bit no-wait"},
    {kQueueDeleteOk, "queue.delete-ok", "long message-count"},
    {kQueueUnbind, "queue.unbind",
     "short reserved-1, shortstr queue, shortstr exchange, shortstr routing-key, table arguments"},
    {kQueueUnbindOk, "queue.unbind-ok", ""},
    {kBasicQos, "basic.qos", "long prefetch-size, short prefetch-count, bit global"},
    {kBasicQosOk, "basic.qos-ok", ""},
    {kBasicConsume, "basic.consume",
     "short reserved-1, shortstr queue, shortstr consumer-tag, bit no-local, bit no-ack, bit "
     "exclusive, bit no-wait, table arguments"},
    {kBasicConsumeOk, "basic.consume-ok", "shortstr consumer-tag"},
    {kBasicCancel, "basic.cancel", "shortstr consumer-tag, bit no-wait"},
    {kBasicCancelOk, "basic.cancel-ok", "shortstr consumer-tag"},
    {kBasicPublish, "basic.publish",
     "short reserved-1, shortstr exchange, shortstr routing-key, bit mandatory, bit immediate"},
    {kBasicReturn, "basic.return",
     "short reply-code, shortstr reply-text, shortstr exchange, shortstr routing-key"},
    {kBasicDeliver, "basic.deliver",
     "shortstr consumer-tag, longlong delivery-tag, bit redelivered, shortstr exchange, shortstr "
     "routing-key"},
    {kBasicGet, "basic.get", "short reserved-1, shortstr queue, bit no-ack"},
    {kBasicGetOk, "basic.get-ok",
     "longlong delivery-tag, bit redelivered, shortstr exchange, shortstr routing-key, long "
     "message-count"},
    {kBasicGetEmpty, "basic.get-empty", "shortstr reserved-1"},
    {kBasicAck, "basic.ack", "longlong delivery-tag, bit multiple"},
    {kBasicReject, "basic.reject", "longlong delivery-tag, bit requeue"},
    {kBasicRecoverAsync, "basic.recover-async", "bit requeue"},
    {kBasicRecover, "basic.recover", "bit requeue"},
    {kBasicRecoverOk, "basic.recover-ok", ""},
    {kBasicNack, "basic.nack", "longlong delivery-tag, bit multiple, bit requeue"},
    {kConfirmSelect, "confirm.select", "bit no-wait"},
    {kConfirmSelectOk, "confirm.select-ok", ""},
    {kTxSelect, "tx.select", ""},
    {kTxSelectOk, "tx.select-ok", ""},
    {kTxCommit, "tx.commit", ""},
    {kTxCommitOk, "tx.commit-ok", ""},
    {kTxRollback, "tx.rollback", ""},
    {kTxRollbackOk, "tx.rollback-ok", ""},
};

// A hash table from a method's id to its position in kSignatures. No two ids share a slot.
constexpr std::size_t kSlots = 162;
constexpr std::size_t slot_of(MethodId id) {
  return static_cast<std::uint32_t>(id) % kSlots;
}
constexpr auto kPositions = [] {
  std::array<std::uint8_t, kSlots> positions{};
  for (std::uint8_t i = 0; i < std::size(kSignatures); ++i)
    positions[slot_of(kSignatures[i].id)] = i;
  return positions;
}();
static_assert(std::ranges::all_of(kSignatures, [](const Signature& method) {
  return kSignatures[kPositions[slot_of(method.id)]].id == method.id;
}));

// In the order of MethodSpec::Type.
constexpr std::array<std::string_view, 8> kTypeNames = {"bit",      "octet",    "short",   "long",
                                                        "longlong", "shortstr", "longstr", "table"};

/// Removes and returns the text before `separator`, or all of `text` if there is no separator.
std::string_view take_until(std::string_view& text, std::string_view separator) {
  const std::string_view taken = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(text.size(), taken.size() + separator.size()));
  return taken;
}

std::vector<MethodSpec> parse_signatures() {
  std::vector<MethodSpec> specs;
  for (auto [id, name, fields] : kSignatures) {
    MethodSpec& spec = specs.emplace_back(MethodSpec{id, name, {}});
    while (!fields.empty()) {
      const auto type = std::ranges::find(kTypeNames, take_until(fields, " "));
      SEGUE_CHECK(type != kTypeNames.end());
      spec.fields.push_back(
          {static_cast<Type>(type - kTypeNames.begin()), take_until(fields, ", ")});
    }
  }
  return specs;
}

/// Requires an integer type.
std::size_t width_of(Type type) {
  return type == Type::kOctet ? 1 : type == Type::kShort ? 2 : type == Type::kLong ? 4 : 8;
}

}  // namespace

const MethodSpec* find_method(MethodId id) {
  static const std::vector<MethodSpec> specs = parse_signatures();
  const std::uint8_t position = kPositions[slot_of(id)];
  return specs[position].id == id ? &specs[position] : nullptr;
}

Result<Method> Method::parse(std::string_view payload) {
  Reader reader(payload);
  const auto id = static_cast<MethodId>(reader.number(4));
  const MethodSpec* const spec = find_method(id);
  if (spec == nullptr) {
    return Status(Code::kFrameError,
                  fmt::format("unknown method {} of class {}", index_of(id), class_of(id)));
  }
  Method method(*spec);
  Argument* argument = method.arguments_.data();
  // Consecutive bits share an octet. No method has more than eight.
  std::uint64_t bits = 0;
  bool in_bits = false;
  for (const auto& [type, name] : spec->fields) {
    if (type == Type::kBit) {
      bits = in_bits ? bits >> 1 : reader.number(1);
      argument->number = bits & 1;
    } else if (type == Type::kShortString) {
      argument->bytes = reader.short_string();
    } else if (type == Type::kLongString || type == Type::kTable) {
      argument->bytes = reader.long_string();
    } else {
      argument->number = reader.number(width_of(type));
    }
    in_bits = type == Type::kBit;
    ++argument;
  }
  if (reader.ok() && reader.at_end()) return method;
  return Status(Code::kFrameError, fmt::format("the fields of {} are malformed", spec->name));
}

const Argument* Method::find(std::string_view field) const {
  for (std::size_t i = 0; i < spec_->fields.size(); ++i) {
    if (spec_->fields[i].name == field) return &arguments_[i];
  }
  return nullptr;
}

const Argument& Method::at(std::string_view field) const {
  const Argument* const argument = find(field);
  SEGUE_CHECK(argument != nullptr);
  return *argument;
}

bool Method::no_wait() const {
  const Argument* const argument = find("no-wait");
  return argument != nullptr && argument->number != 0;
}

void append_method(std::string& to, MethodId id, std::initializer_list<Argument> arguments) {
  const MethodSpec& spec = *find_method(id);
  SEGUE_CHECK(arguments.size() == spec.fields.size());
  append_number(to, static_cast<std::uint32_t>(id), 4);
  const Argument* argument = arguments.begin();
  int bit = 0;
  for (const auto& [type, name] : spec.fields) {
    if (type == Type::kBit) {
      if (bit == 0) to.push_back('\0');
      if (argument->number != 0) to.back() = static_cast<char>(to.back() | 1 << bit);
    } else if (type == Type::kShortString) {
      rabbitmq::append_short_string(to, argument->bytes);
    } else if (type == Type::kLongString || type == Type::kTable) {
      rabbitmq::append_long_string(to, argument->bytes);
    } else {
      append_number(to, argument->number, width_of(type));
    }
    bit = type == Type::kBit ? bit + 1 : 0;
    ++argument;
  }
}

bool reports_error(const Method& close) {
  return close.number("reply-code") >= kFirstErrorCode;
}

}  // namespace segue::router::amqp
