// Fuzzes the conversion of AMQP property lists. A second conversion must change nothing, and no
// value of Properties.amqp_encoding may forge a user id.
#include <cstdint>

#include "common/base/check.h"
#include "router/rabbitmq/properties.h"

namespace rabbitmq = segue::router::rabbitmq;

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  const std::string input(reinterpret_cast<const char*>(bytes), size);
  const auto encode = [](const segue::v1::Properties& properties) {
    std::string list;
    rabbitmq::append_properties(list, properties);
    return list;
  };

  segue::v1::Properties forged;
  segue::v1::Properties delivered;
  forged.set_amqp_encoding(input);
  const segue::Status status = rabbitmq::read_properties(encode(forged), delivered);
  SEGUE_CHECK(!status.message().starts_with("the user_id property"));
  SEGUE_CHECK(delivered.user_id().empty() && delivered.headers().empty());

  segue::v1::Properties first;
  segue::v1::Properties second;
  if (!rabbitmq::read_properties(input, first)) return 0;
  SEGUE_CHECK(second.ParseFromString(first.SerializeAsString()));
  const std::string list = encode(second);
  second.Clear();
  SEGUE_CHECK(rabbitmq::read_properties(list, second).is_ok());
  SEGUE_CHECK(encode(second) == list);
  return 0;
}
