#include "router/protocols/amqp/handshake.h"

#include <fmt/format.h>

#include "router/protocols/amqp/errors.h"
#include "router/rabbitmq/fields.h"

namespace segue::router::amqp {

namespace {

constexpr std::uint64_t kMinFrameMax = 4096;

}  // namespace

void write_start(FrameWriter& output, const ClusterConfig& config, bool has_certificate) {
  rabbitmq::Fields properties = rabbitmq::server_properties(config);
  rabbitmq::Fields& capabilities =
      *properties["capabilities"].mutable_table_value()->mutable_fields();
  for (const char* name : {"publisher_confirms", "exchange_exchange_bindings", "basic.nack",
                           "consumer_cancel_notify", "connection.blocked", "consumer_priorities",
                           "authentication_failure_close", "per_consumer_qos", "direct_reply_to"}) {
    capabilities[name].set_bool_value(true);
  }
  output.method(0, MethodId::kConnectionStart,
                {0, 9, rabbitmq::table_content(properties),
                 has_certificate ? "PLAIN AMQPLAIN EXTERNAL" : "PLAIN AMQPLAIN", "en_US"});
}

Status read_start_ok(const Method& method, const std::string& certificate_name,
                     rabbitmq::ClientInfo& client) {
  rabbitmq::Fields properties;
  SEGUE_RETURN_IF_ERROR(rabbitmq::read_table(method.bytes("client-properties"), properties));
  rabbitmq::read_client_properties(properties, client);
  client.login.mechanism = method.bytes("mechanism");
  Status status = rabbitmq::read_credentials(method.bytes("response"), certificate_name, client);
  if (status.code() == Code::kNotImplemented) return Status(kCommandInvalid, status.message());
  return status;
}

Result<Tuning> read_tune_ok(const Method& method) {
  const Tuning offer;
  Tuning tuning{method.number("channel-max"), method.number("frame-max"),
                method.number("heartbeat")};
  if (tuning.channel_max == 0) tuning.channel_max = offer.channel_max;
  if (tuning.frame_max == 0) tuning.frame_max = offer.frame_max;
  if (tuning.channel_max > offer.channel_max) {
    return Status(Code::kNotAllowed, fmt::format("channel_max is {}, but the limit is {}",
                                                 tuning.channel_max, offer.channel_max));
  }
  if (tuning.frame_max >= kMinFrameMax && tuning.frame_max <= offer.frame_max) return tuning;
  return Status(Code::kNotAllowed, fmt::format("frame_max is {}, but must be between {} and {}",
                                               tuning.frame_max, kMinFrameMax, offer.frame_max));
}

}  // namespace segue::router::amqp
