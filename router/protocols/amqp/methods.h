#pragma once

#include <array>
#include <concepts>
#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace segue::router::amqp {

/// The methods of AMQP 0-9-1 and of RabbitMQ's extensions. The high half is the class id.
enum class MethodId : std::uint32_t {
  kNone = 0,
  kConnectionStart = 10 << 16 | 10,
  kConnectionStartOk = 10 << 16 | 11,
  kConnectionSecure = 10 << 16 | 20,
  kConnectionSecureOk = 10 << 16 | 21,
  kConnectionTune = 10 << 16 | 30,
  kConnectionTuneOk = 10 << 16 | 31,
  kConnectionOpen = 10 << 16 | 40,
  kConnectionOpenOk = 10 << 16 | 41,
  kConnectionClose = 10 << 16 | 50,
  kConnectionCloseOk = 10 << 16 | 51,
  kConnectionBlocked = 10 << 16 | 60,
  kConnectionUnblocked = 10 << 16 | 61,
  kConnectionUpdateSecret = 10 << 16 | 70,
  kConnectionUpdateSecretOk = 10 << 16 | 71,
  kChannelOpen = 20 << 16 | 10,
  kChannelOpenOk = 20 << 16 | 11,
  kChannelFlow = 20 << 16 | 20,
  kChannelFlowOk = 20 << 16 | 21,
  kChannelClose = 20 << 16 | 40,
  kChannelCloseOk = 20 << 16 | 41,
  kAccessRequest = 30 << 16 | 10,
  kAccessRequestOk = 30 << 16 | 11,
  kExchangeDeclare = 40 << 16 | 10,
  kExchangeDeclareOk = 40 << 16 | 11,
  kExchangeDelete = 40 << 16 | 20,
  kExchangeDeleteOk = 40 << 16 | 21,
  kExchangeBind = 40 << 16 | 30,
  kExchangeBindOk = 40 << 16 | 31,
  kExchangeUnbind = 40 << 16 | 40,
  kExchangeUnbindOk = 40 << 16 | 51,
  kQueueDeclare = 50 << 16 | 10,
  kQueueDeclareOk = 50 << 16 | 11,
  kQueueBind = 50 << 16 | 20,
  kQueueBindOk = 50 << 16 | 21,
  kQueuePurge = 50 << 16 | 30,
  kQueuePurgeOk = 50 << 16 | 31,
  kQueueDelete = 50 << 16 | 40,
  kQueueDeleteOk = 50 << 16 | 41,
  kQueueUnbind = 50 << 16 | 50,
  kQueueUnbindOk = 50 << 16 | 51,
  kBasicQos = 60 << 16 | 10,
  kBasicQosOk = 60 << 16 | 11,
  kBasicConsume = 60 << 16 | 20,
  kBasicConsumeOk = 60 << 16 | 21,
  kBasicCancel = 60 << 16 | 30,
  kBasicCancelOk = 60 << 16 | 31,
  kBasicPublish = 60 << 16 | 40,
  kBasicReturn = 60 << 16 | 50,
  kBasicDeliver = 60 << 16 | 60,
  kBasicGet = 60 << 16 | 70,
  kBasicGetOk = 60 << 16 | 71,
  kBasicGetEmpty = 60 << 16 | 72,
  kBasicAck = 60 << 16 | 80,
  kBasicReject = 60 << 16 | 90,
  kBasicRecoverAsync = 60 << 16 | 100,
  kBasicRecover = 60 << 16 | 110,
  kBasicRecoverOk = 60 << 16 | 111,
  kBasicNack = 60 << 16 | 120,
  kConfirmSelect = 85 << 16 | 10,
  kConfirmSelectOk = 85 << 16 | 11,
  kTxSelect = 90 << 16 | 10,
  kTxSelectOk = 90 << 16 | 11,
  kTxCommit = 90 << 16 | 20,
  kTxCommitOk = 90 << 16 | 21,
  kTxRollback = 90 << 16 | 30,
  kTxRollbackOk = 90 << 16 | 31,
};

inline constexpr std::uint32_t kConnectionClass = 10;
inline constexpr std::uint32_t kBasicClass = 60;

constexpr std::uint32_t class_of(MethodId id) {
  return static_cast<std::uint32_t>(id) >> 16;
}
constexpr std::uint32_t index_of(MethodId id) {
  return static_cast<std::uint32_t>(id) & 0xFFFF;
}

/// The name and the fields of a method, as the specification lists them.
struct MethodSpec {
  enum class Type { kBit, kOctet, kShort, kLong, kLongLong, kShortString, kLongString, kTable };
  struct Field {
    Type type;
    std::string_view name;
  };

  MethodId id;
  std::string_view name;
  std::vector<Field> fields;
};

/// Returns the description of a method, or null if there is no such method. Thread-safe.
const MethodSpec* find_method(MethodId id);

/// The value of a method's field: a number or bit, or else a string or the content of a table.
struct Argument {
  Argument() = default;
  template <std::integral Number>
  // NOLINTNEXTLINE(google-explicit-constructor)
  Argument(Number value) : number(static_cast<std::uint64_t>(value)) {}
  template <std::convertible_to<std::string_view> Text>
  Argument(const Text& value) : bytes(value) {}  // NOLINT(google-explicit-constructor)

  std::uint64_t number = 0;
  std::string_view bytes;
};

/// A received method. It points into the frame's payload, which must outlive it.
class Method {
 public:
  /// Returns FRAME_ERROR if the method is unknown or its fields do not fill the payload exactly.
  /// Does not look inside tables.
  static Result<Method> parse(std::string_view payload);

  MethodId id() const { return spec_->id; }
  std::string_view name() const { return spec_->name; }

  /// These return a field by its name in the specification. They require that the method has it.
  std::uint64_t number(std::string_view field) const { return at(field).number; }
  bool flag(std::string_view field) const { return at(field).number != 0; }
  std::string_view bytes(std::string_view field) const { return at(field).bytes; }
  /// Returns true if the method has a no-wait field that is set.
  bool no_wait() const;

 private:
  static constexpr std::size_t kMaxFields = 9;

  explicit Method(const MethodSpec& spec) : spec_(&spec) {}
  const Argument* find(std::string_view field) const;
  const Argument& at(std::string_view field) const;

  const MethodSpec* spec_;
  std::array<Argument, kMaxFields> arguments_;
};

/// Appends the payload of a method frame. Requires one argument for each field of the method.
void append_method(std::string& to, MethodId id, std::initializer_list<Argument> arguments);

/// Returns true if a client's connection.close or channel.close has the code of an error.
bool reports_error(const Method& close);

}  // namespace segue::router::amqp
