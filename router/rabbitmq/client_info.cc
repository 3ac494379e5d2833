#include "router/rabbitmq/client_info.h"

#include "common/base/utf8.h"

namespace segue::router::rabbitmq {

namespace {

constexpr std::size_t kMaxClientPropertyBytes = 2048;

const v1::FieldValue& field_of(const Fields& fields, const std::string& name) {
  const auto found = fields.find(name);
  return found == fields.end() ? v1::FieldValue::default_instance() : found->second;
}

std::string string_of(const Fields& fields, const std::string& name) {
  const v1::FieldValue& value = field_of(fields, name);
  return value.has_bytes_value() ? value.bytes_value() : value.string_value();
}

}  // namespace

void read_client_properties(const Fields& properties, ClientInfo& client) {
  const Fields& capabilities = field_of(properties, "capabilities").table_value().fields();
  client.accepts_cancel = field_of(capabilities, "consumer_cancel_notify").bool_value();
  client.accepts_blocked = field_of(capabilities, "connection.blocked").bool_value();
  client.accepts_login_failure =
      field_of(capabilities, "authentication_failure_close").bool_value();
  const std::string product = string_of(properties, "product");
  // The Java and .NET clients announce this product.
  client.times_each_step = product == "RabbitMQ";
  const std::string name = string_of(properties, "connection_name");
  client.login.client_name = printable((name.empty() ? product : name).substr(0, kMaxShortString));
  v1::FieldTable table;
  *table.mutable_fields() = properties;
  if (table.ByteSizeLong() <= kMaxClientPropertyBytes)
    client.login.client_properties = table.SerializeAsString();
}

Fields server_properties(const ClusterConfig& config) {
  Fields properties;
  // Clients choose their behaviour by these two. For example, Celery raises the prefetch limit of
  // running consumers for its scheduled tasks only if the product is RabbitMQ.
  properties["product"].set_string_value(config.amqp.product);
  properties["version"].set_string_value(config.amqp.version);
  properties["implementation"].set_string_value("Segue");
  properties["segue_version"].set_string_value(SEGUE_VERSION);
  properties["cluster_name"].set_string_value(config.cluster);
  properties["platform"].set_string_value("C++");
  return properties;
}

Status read_credentials(std::string_view response, const std::string& certificate_name,
                        ClientInfo& client) {
  const std::string& mechanism = client.login.mechanism;
  Credentials& login = client.login.credentials;
  if (mechanism == "PLAIN") {
    const std::size_t user = response.find('\0') + 1;
    const std::size_t end = response.find('\0', user);
    if (end == std::string_view::npos) return Status(Code::kAccessRefused, "malformed response");
    login.user = response.substr(user, end - user);
    login.password = response.substr(end + 1);
  } else if (mechanism == "AMQPLAIN") {
    Fields fields;
    SEGUE_RETURN_IF_ERROR(read_table(response, fields));
    login.user = string_of(fields, "LOGIN");
    login.password = string_of(fields, "PASSWORD");
  } else if (mechanism == "EXTERNAL" && !certificate_name.empty()) {
    login.user = certificate_name;
    login.has_certificate = true;
  } else {
    return Status(Code::kNotImplemented,
                  "unknown authentication mechanism " + in_quotes(mechanism));
  }
  return {};
}

}  // namespace segue::router::rabbitmq
