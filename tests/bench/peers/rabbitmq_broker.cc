// RabbitMQ, through librabbitmq: durable queues, persistent messages, confirms and manual acks.
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <set>
#include <utility>

#include "amqp_connection.h"
#include "broker.h"
#include "support.h"

namespace segue::bench::peers {
namespace {

constexpr std::size_t kAmqpFrameOverhead = 8;

amqp_table_entry_t amqp_text_entry(std::string_view name, std::string_view value) {
  amqp_table_entry_t entry{};
  entry.key = amqp_view(name);
  entry.value.kind = AMQP_FIELD_KIND_UTF8;
  entry.value.value.bytes = amqp_view(value);
  return entry;
}

/// Collects the frames of many publishes for one write. amqp_basic_publish() makes three system
/// calls for each message, which would take CPU time from the broker.
class AmqpPublishBuffer {
 public:
  void add(std::string_view queue, amqp_basic_properties_t& properties, std::string_view body) {
    std::array<char, 512> scratch;
    const amqp_bytes_t space{scratch.size(), scratch.data()};
    const auto encoded = [&](int size) {
      return std::string_view(scratch.data(), static_cast<std::size_t>(check_amqp(size, "encode")));
    };

    amqp_basic_publish_t method{};
    method.routing_key = amqp_view(queue);
    const auto arguments = encoded(amqp_encode_method(AMQP_BASIC_PUBLISH_METHOD, &method, space));
    begin_frame(AMQP_FRAME_METHOD, 4 + arguments.size());
    add_integer(AMQP_BASIC_PUBLISH_METHOD, 4);
    end_frame(arguments);

    const auto fields = encoded(amqp_encode_properties(AMQP_BASIC_CLASS, &properties, space));
    begin_frame(AMQP_FRAME_HEADER, 12 + fields.size());
    add_integer(AMQP_BASIC_CLASS, 2);
    add_integer(0, 2);  // the unused "weight" field
    add_integer(body.size(), 8);
    end_frame(fields);

    while (!body.empty()) {
      const auto part = body.substr(0, kAmqpFrameBytes - kAmqpFrameOverhead);
      begin_frame(AMQP_FRAME_BODY, part.size());
      end_frame(part);
      body.remove_prefix(part.size());
    }
  }

  void write_to(int socket) {
    for (std::string_view left = bytes_; !left.empty();) {
      const auto written = ::send(socket, left.data(), left.size(), MSG_NOSIGNAL);
      if (written >= 0) {
        left.remove_prefix(static_cast<std::size_t>(written));
      } else if (errno == EAGAIN || errno == EINTR) {
        wait_for_socket(socket, POLLOUT, std::chrono::seconds(1));
      } else {
        fail("the broker closed the connection");
      }
    }
    bytes_.clear();
  }

 private:
  void add_integer(std::uint64_t value, int width) {
    while (width-- > 0) bytes_.push_back(static_cast<char>(value >> (8 * width)));
  }

  void begin_frame(std::uint8_t type, std::size_t size) {
    add_integer(type, 1);
    add_integer(kAmqpChannel, 2);
    add_integer(size, 4);
  }

  void end_frame(std::string_view payload) {
    bytes_.append(payload);
    add_integer(AMQP_FRAME_END, 1);
  }

  std::string bytes_;
};

class RabbitSender : public Sender {
 public:
  explicit RabbitSender(const Workload& workload) : workload_(workload), connection_(workload) {
    amqp_confirm_select(connection_.get(), kAmqpChannel);
    connection_.check_reply("confirm.select");
    for (const auto& [name, value] : kApplicationHeaders) {
      headers_.push_back(amqp_text_entry(name, value));
    }
  }

  void publish(std::size_t queue, MessageNumber number, std::string_view body) override {
    amqp_basic_properties_t properties{};
    properties._flags = AMQP_BASIC_DELIVERY_MODE_FLAG;
    properties.delivery_mode = AMQP_DELIVERY_PERSISTENT;
    std::string id;
    if (workload_.ids) {
      id = message_id(number);
      properties._flags |= AMQP_BASIC_MESSAGE_ID_FLAG;
      properties.message_id = amqp_view(id);
    }
    if (workload_.headers) {
      properties._flags |= AMQP_BASIC_HEADERS_FLAG;
      properties.headers = {static_cast<int>(headers_.size()), headers_.data()};
    }
    buffer_.add(queue_name(queue), properties, body);
    unconfirmed_.insert(unconfirmed_.end(), number);
  }

  void flush() override { buffer_.write_to(amqp_get_sockfd(connection_.get())); }

  void poll(std::chrono::microseconds timeout, std::vector<MessageNumber>& confirmed) override {
    for (; connection_.has_input(timeout); timeout = {}) {
      amqp_frame_t frame;
      check_amqp(amqp_simple_wait_frame(connection_.get(), &frame), "read a confirm");
      if (frame.frame_type != AMQP_FRAME_METHOD) continue;
      const auto& method = frame.payload.method;
      if (method.id != AMQP_BASIC_ACK_METHOD) {
        fail(std::string("expected a confirm, got ") + amqp_method_name(method.id));
      }
      const auto& ack = *static_cast<const amqp_basic_ack_t*>(method.decoded);
      // Delivery tags start at 1.
      auto [first, end] = unconfirmed_.equal_range(ack.delivery_tag - 1);
      if (ack.multiple) first = unconfirmed_.begin();
      confirmed.insert(confirmed.end(), first, end);
      unconfirmed_.erase(first, end);
    }
    amqp_maybe_release_buffers(connection_.get());
  }

 private:
  const Workload& workload_;
  AmqpConnection connection_;
  std::vector<amqp_table_entry_t> headers_;
  AmqpPublishBuffer buffer_;
  std::set<MessageNumber> unconfirmed_;
};

class RabbitReceiver : public Receiver {
 public:
  explicit RabbitReceiver(const Workload& workload)
      : connection_(workload), batch_(std::max<std::size_t>(1, workload.prefetch / 4)) {
    const auto prefetch = static_cast<std::uint16_t>(workload.prefetch);
    amqp_basic_qos(connection_.get(), kAmqpChannel, 0, prefetch, /*global=*/0);
    connection_.check_reply("basic.qos");
    for (std::size_t queue = 0; queue < workload.queues; ++queue) {
      amqp_basic_consume(connection_.get(), kAmqpChannel, amqp_view(queue_name(queue)),
                         amqp_empty_bytes, /*no_local=*/0, /*no_ack=*/0, /*exclusive=*/0,
                         amqp_empty_table);
      connection_.check_reply("basic.consume");
    }
  }

  std::size_t receive() override {
    std::size_t count = 0;
    std::uint64_t last_tag = 0;
    for (auto wait = kWait; count < batch_ && connection_.has_input(wait); wait = {}, ++count) {
      amqp_envelope_t envelope;
      const auto reply = amqp_consume_message(connection_.get(), &envelope, nullptr, 0);
      if (reply.reply_type != AMQP_RESPONSE_NORMAL) fail("cannot read a delivery");
      last_tag = envelope.delivery_tag;
      amqp_destroy_envelope(&envelope);
    }
    if (count > 0) {
      check_amqp(amqp_basic_ack(connection_.get(), kAmqpChannel, last_tag, /*multiple=*/1), "ack");
    }
    amqp_maybe_release_buffers(connection_.get());
    return count;
  }

 private:
  AmqpConnection connection_;
  std::size_t batch_;  // below the prefetch, so that deliveries continue while an ack is in flight
};

class RabbitBroker : public Broker {
 public:
  RabbitBroker(const Workload& workload, std::string queue_type)
      : workload_(workload), queue_type_(std::move(queue_type)) {}

  void create_queues() override {
    const AmqpConnection connection(workload_);
    auto type = amqp_text_entry("x-queue-type", queue_type_);
    for (std::size_t queue = 0; queue < workload_.queues; ++queue) {
      amqp_queue_declare(connection.get(), kAmqpChannel, amqp_view(queue_name(queue)),
                         /*passive=*/0,
                         /*durable=*/1, /*exclusive=*/0, /*auto_delete=*/0, {1, &type});
      connection.check_reply("queue.declare");
    }
  }

  void delete_queues() override {
    const AmqpConnection connection(workload_);
    for (std::size_t queue = 0; queue < workload_.queues; ++queue) {
      amqp_queue_delete(connection.get(), kAmqpChannel, amqp_view(queue_name(queue)), 0, 0);
      connection.check_reply("queue.delete");
    }
  }

  std::unique_ptr<Sender> open_sender() override {
    return std::make_unique<RabbitSender>(workload_);
  }

  std::unique_ptr<Receiver> open_receiver() override {
    return std::make_unique<RabbitReceiver>(workload_);
  }

 private:
  const Workload& workload_;
  std::string queue_type_;
};

}  // namespace

std::unique_ptr<Broker> make_rabbitmq(const Workload& workload, std::string queue_type) {
  return std::make_unique<RabbitBroker>(workload, std::move(queue_type));
}

}  // namespace segue::bench::peers
