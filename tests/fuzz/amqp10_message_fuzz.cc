// Fuzzes the types and the message conversion of AMQP 1.0. An accepted message must keep its bare
// message byte for byte, and any stored header must yield a valid message with the stored user-id.
//
// The input is a message, a sequence of values, a serialized MessageHeader, and the
// amqp10_encoding that a native client has forged.
#include "router/protocols/amqp10/messages.h"
#include "router/protocols/amqp10/section_reader.h"
#include "router/rabbitmq/properties.h"
#include "router/wire/session_link.h"
#include "tests/fuzz/fuzzed_router.h"

namespace {

namespace amqp10 = segue::router::amqp10;
namespace rabbitmq = segue::router::rabbitmq;
namespace router = segue::router;
namespace v1 = segue::v1;
using amqp10::Sections;
using amqp10::Value;

/// Opens the session that PublishConverter needs.
struct Publisher final : router::WireProtocol, router::SessionLink::Owner {
  Publisher(const router::WireServices& services, Publisher** instance)
      : link(services.core, services.config.limits, *this), converter(services.core) {
    router::Session::Identity identity;
    identity.vhost = "/";
    identity.producer_id = "p";
    link.open(std::move(identity), {}, segue::Duration::max());
    SEGUE_CHECK(link.session() != nullptr);
    *instance = this;
  }
  std::unique_ptr<router::WireConnection> accept(const segue::tcp::SocketEvent&,
                                                 std::function<void()>) override {
    return nullptr;
  }
  void wake() override {}
  std::uint64_t memory_bytes() const override { return 0; }

  router::SessionLink link;
  amqp10::PublishConverter converter;
};

/// All inputs share one router, because they do not change it.
Publisher& shared_publisher() {
  static segue::fuzz::FuzzedRouter fuzzed;
  static Publisher* publisher = nullptr;
  if (publisher == nullptr) fuzzed.router.add_protocol<Publisher>("fuzzed", &publisher);
  return *publisher;
}

std::string deliver(std::string_view header, std::string_view body,
                    const amqp10::DeliveryConverter::History& history = {}) {
  static const segue::CatalogState catalog;
  amqp10::DeliveryConverter converter("amq.topic");
  const auto converted = converter.convert(header, body, history, catalog, "/");
  return std::string(converted.prefix).append(converted.body).append(converted.suffix);
}

void check_values(std::string_view data) {
  for (router::Reader reader(data); !reader.at_end();) {
    const Value value = Value::read(reader);
    if (!value.is_well_formed()) continue;
    const v1::FieldValue field = amqp10::to_field(value);
    SEGUE_CHECK(v1::FieldValue().ParseFromString(field.SerializeAsString()));
    std::string first, second;
    amqp10::Encoder(first).field(field);
    router::Reader encoded(first);
    const Value again = Value::read(encoded);
    SEGUE_CHECK(encoded.ok() && encoded.at_end() && again.is_well_formed());
    amqp10::Encoder(second).field(amqp10::to_field(again));
    SEGUE_CHECK(first == second);
  }
}

void check_message(std::string_view message, const rabbitmq::Address* target) {
  Publisher& publisher = shared_publisher();
  publisher.converter.forget();
  segue::RoutingBudget budget;
  const auto stored =
      publisher.converter.convert(*publisher.link.session(), target, message, budget);
  if (!stored) return;
  SEGUE_CHECK(v1::MessageHeader().ParseFromString(std::string(stored->header)));
  const std::string delivered = deliver(stored->header, stored->body, {true, 2, 1, 7});
  const Sections sent = Sections::split(message).value();
  const Sections received = Sections::split(delivered).value();
  SEGUE_CHECK(received.properties.encoded() == sent.properties.encoded());
  SEGUE_CHECK(received.application_properties.encoded() == sent.application_properties.encoded());
  SEGUE_CHECK(received.body == sent.body && received.footer.encoded() == sent.footer.encoded());
}

void check_header(const v1::MessageHeader& header, std::string_view body) {
  const std::string delivered = deliver(header.SerializeAsString(), body);
  // The other protocols can nest their headers more deeply than Sections::split() accepts.
  std::string_view user;
  int properties_sections = 0;
  router::Reader reader(delivered);
  while (!reader.at_end()) {
    const Value section = Value::read(reader);
    if (section.descriptor() != amqp10::Descriptor::kProperties) continue;
    ++properties_sections;
    user = amqp10::Composite(section)[amqp10::kUserIdField].bytes();
  }
  SEGUE_CHECK(reader.ok() && properties_sections <= 1 && user == header.properties().user_id());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  const std::string data(reinterpret_cast<const char*>(bytes), size);
  check_values(data);
  const rabbitmq::Address queue{"", "a"};
  check_message(data, &queue);
  check_message(data, nullptr);
  v1::MessageHeader header;
  if (header.ParseFromString(data)) check_header(header, "body");
  header.Clear();
  header.mutable_properties()->set_type(std::string(rabbitmq::kEncodedBodyType));
  check_header(header, data);
  header.mutable_properties()->set_amqp10_encoding(data);
  check_header(header, data);
  return 0;
}
