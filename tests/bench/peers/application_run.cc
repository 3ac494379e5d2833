#include "application_run.h"

#include <algorithm>
#include <optional>

#include "amqp_connection.h"
#include "support.h"

namespace segue::bench::peers {
namespace {

constexpr std::string_view kDirectReplyTo = "amq.rabbitmq.reply-to";
/// The routing key of broadcasts, on the exchange kBroadcastExchange.
constexpr std::string_view kBroadcastKey = "bench";
constexpr std::string_view kBroadcastExchange = "amq.direct";
constexpr std::chrono::milliseconds kWarmUp{500};
/// Publishers pause while the consumer is this far behind.
constexpr std::uint64_t kMaxLead = 10'000;
/// A broadcast also pauses while this much is undelivered, summed over the subscribers.
constexpr std::uint64_t kMaxBroadcastLeadBytes = 25 << 20;
constexpr std::size_t kMaxResponders = 4;
constexpr std::size_t kFillWindow = 500;
/// Keeps a client within the ephemeral ports.
constexpr int kMaxConnectionsPerThread = 5000;

/// The calls of an application that uses the client library in the usual way.
class Application : public AmqpConnection {
 public:
  struct Delivery {
    std::uint64_t tag;
    std::string reply_to;
  };

  using AmqpConnection::AmqpConnection;

  void select_confirms() {
    amqp_confirm_select(get(), kAmqpChannel);
    check_reply("confirm.select");
  }

  /// Returns the name of a new exclusive queue.
  std::string declare_temporary_queue() {
    const auto* reply = amqp_queue_declare(get(), kAmqpChannel, amqp_empty_bytes, /*passive=*/0,
                                           /*durable=*/0, /*exclusive=*/1, 0, amqp_empty_table);
    check_reply("queue.declare");
    return {static_cast<const char*>(reply->queue.bytes), reply->queue.len};
  }

  /// Subscribes with a prefetch limit, or without acks if `prefetch` is 0.
  void consume(std::string_view queue, std::size_t prefetch) {
    amqp_basic_qos(get(), kAmqpChannel, 0, static_cast<std::uint16_t>(prefetch), /*global=*/0);
    check_reply("basic.qos");
    amqp_basic_consume(get(), kAmqpChannel, amqp_view(queue), amqp_empty_bytes, /*no_local=*/0,
                       /*no_ack=*/prefetch == 0, /*exclusive=*/0, amqp_empty_table);
    check_reply("basic.consume");
  }

  void publish(std::string_view key, std::string_view body, amqp_delivery_mode_enum mode,
               std::string_view reply_to = {}, std::string_view exchange = {}) {
    const std::string id = message_id(++published_);
    amqp_basic_properties_t properties{};
    properties._flags = AMQP_BASIC_DELIVERY_MODE_FLAG | AMQP_BASIC_MESSAGE_ID_FLAG |
                        (reply_to.empty() ? 0 : AMQP_BASIC_REPLY_TO_FLAG);
    properties.delivery_mode = static_cast<std::uint8_t>(mode);
    properties.message_id = amqp_view(id);
    properties.reply_to = amqp_view(reply_to);
    check_amqp(amqp_basic_publish(get(), kAmqpChannel, amqp_view(exchange), amqp_view(key), 0, 0,
                                  &properties, amqp_view(body)),
               "publish");
  }

  /// Waits up to `timeout` for a confirm. Returns the number of confirmed messages so far. They all
  /// go to one queue, whose confirms arrive in order.
  std::uint64_t await_confirm(std::chrono::microseconds timeout) {
    if (!has_input(timeout)) return confirmed_;
    amqp_frame_t frame;
    check_amqp(amqp_simple_wait_frame(get(), &frame), "read a confirm");
    if (frame.payload.method.id != AMQP_BASIC_ACK_METHOD) fail("expected a confirm");
    const auto& ack = *static_cast<const amqp_basic_ack_t*>(frame.payload.method.decoded);
    confirmed_ = std::max<std::uint64_t>(confirmed_, ack.delivery_tag);
    amqp_maybe_release_buffers(get());
    return confirmed_;
  }

  /// Returns the next delivery, or nullopt once `stopping` is set.
  std::optional<Delivery> next(const std::atomic<bool>& stopping) {
    while (!stopping && !has_input(Receiver::kWait)) {
    }
    if (stopping) return std::nullopt;
    amqp_envelope_t envelope;
    if (amqp_consume_message(get(), &envelope, nullptr, 0).reply_type != AMQP_RESPONSE_NORMAL) {
      fail("cannot read a delivery");
    }
    Delivery delivery{envelope.delivery_tag, {}};
    if (const auto& properties = envelope.message.properties;
        properties._flags & AMQP_BASIC_REPLY_TO_FLAG) {
      delivery.reply_to.assign(static_cast<const char*>(properties.reply_to.bytes),
                               properties.reply_to.len);
    }
    amqp_destroy_envelope(&envelope);
    amqp_maybe_release_buffers(get());
    return delivery;
  }

  void ack(std::uint64_t tag) {
    check_amqp(amqp_basic_ack(get(), kAmqpChannel, tag, /*multiple=*/0), "ack");
  }

  std::uint64_t published() const { return published_; }
  std::uint64_t unconfirmed() const { return published_ - confirmed_; }

 private:
  std::uint64_t published_ = 0;
  std::uint64_t confirmed_ = 0;
};

}  // namespace

Measurement ApplicationRun::measure(const std::string& pattern) {
  fill();
  start(pattern);
  std::this_thread::sleep_for(kWarmUp);
  const std::uint64_t completed_before = completed_;
  const auto began = Clock::now();
  measuring_ = true;
  std::this_thread::sleep_for(std::chrono::duration<double>(workload_.seconds));
  measuring_ = false;

  Measurement result;
  result.seconds = std::chrono::duration<double>(Clock::now() - began).count();
  result.consumed = completed_ - completed_before;
  result.rate = static_cast<double>(result.consumed) / result.seconds;
  if (workload_.messages > 0 && completed_ == workload_.messages) fail("the backlog was too short");
  stopping_ = true;
  for (std::thread& thread : threads_) thread.join();
  result.latencies_ms = std::move(latencies_ms_);
  std::ranges::sort(result.latencies_ms);
  return result;
}

void ApplicationRun::start(const std::string& pattern) {
  const std::size_t count = workload_.connections;
  if (pattern == "requests" || pattern == "queued-replies") {
    const bool has_reply_queue = pattern == "queued-replies";
    start_threads(std::min(count, kMaxResponders), [this] { answer(); });
    start_threads(count, [this, has_reply_queue] { call(has_reply_queue); });
  } else if (pattern == "broadcasts") {
    start_threads(count, [this] { subscribe(); });
    subscribed_.wait();
    start_threads(1, [this] { broadcast(); });
  } else if (pattern == "tasks") {
    start_threads(1, [this] { work(); });
    start_threads(count, [this] {
      if (workload_.rate > 0) return publish_steadily();
      publish();
    });
  } else if (pattern == "notices") {
    start_threads(1, [this] { listen(); });
    start_threads(count, [this] { notify(); });
  } else if (pattern == "workers") {
    start_threads(count, [this] { work(); });
  } else if (pattern == "gets") {
    start_threads(count, [this] { get(); });
  } else if (pattern == "connects") {
    start_threads(count, [this] { reconnect(); });
  } else {
    fail("unknown mode '" + pattern + "'");
  }
}

void ApplicationRun::start_threads(std::size_t count, std::function<void()> body) {
  for (std::size_t i = 0; i < count; ++i) threads_.emplace_back(body);
}

void ApplicationRun::call(bool has_reply_queue) {
  Application caller(workload_, workload_.publisher_port);
  const std::string reply_to =
      has_reply_queue ? caller.declare_temporary_queue() : std::string(kDirectReplyTo);
  caller.consume(reply_to, 0);
  while (true) {
    caller.publish(queue_name(0), body_, AMQP_DELIVERY_NONPERSISTENT, reply_to);
    if (!caller.next(stopping_)) return;
    ++completed_;
  }
}

void ApplicationRun::answer() {
  Application responder(workload_, workload_.consumer_port);
  responder.consume(queue_name(0), workload_.prefetch);
  while (const auto request = responder.next(stopping_)) {
    responder.publish(request->reply_to, body_, AMQP_DELIVERY_NONPERSISTENT);
    responder.ack(request->tag);
  }
}

void ApplicationRun::publish() {
  Application publisher(workload_, workload_.publisher_port);
  publisher.select_confirms();
  while (!stopping_) {
    if (publisher.unconfirmed() >= workload_.window || published_ > completed_ + kMaxLead) {
      publisher.await_confirm(std::chrono::milliseconds(1));
      continue;
    }
    ++published_;
    publisher.publish(queue_name(0), body_, AMQP_DELIVERY_PERSISTENT);
  }
}

void ApplicationRun::publish_steadily() {
  Application publisher(workload_, workload_.publisher_port);
  publisher.select_confirms();
  const auto began = Clock::now();
  const auto due = [&](std::uint64_t number) {
    return began + std::chrono::microseconds(number * 1'000'000 / workload_.rate);
  };
  for (std::uint64_t timed = 0; !stopping_;) {
    const auto wait = due(publisher.published()) - Clock::now();
    if (wait <= Clock::duration::zero()) {
      publisher.publish(queue_name(0), body_, AMQP_DELIVERY_PERSISTENT);
      continue;
    }
    const auto confirmed =
        publisher.await_confirm(std::chrono::ceil<std::chrono::microseconds>(wait));
    for (; timed < confirmed; ++timed) {
      const std::chrono::duration<double, std::milli> latency = Clock::now() - due(timed);
      if (measuring_) latencies_ms_.push_back(latency.count());
    }
  }
}

void ApplicationRun::work() {
  Application worker(workload_, workload_.consumer_port);
  worker.consume(queue_name(0), workload_.prefetch);
  for (; const auto task = worker.next(stopping_); ++completed_) worker.ack(task->tag);
}

void ApplicationRun::notify() {
  Application publisher(workload_, workload_.publisher_port);
  while (!stopping_) {
    if (published_ > completed_ + kMaxLead) {
      std::this_thread::sleep_for(std::chrono::microseconds(500));
      continue;
    }
    ++published_;
    publisher.publish(queue_name(0), body_, AMQP_DELIVERY_NONPERSISTENT);
  }
}

void ApplicationRun::listen() {
  Application listener(workload_, workload_.consumer_port);
  listener.consume(queue_name(0), 0);
  while (listener.next(stopping_)) ++completed_;
}

void ApplicationRun::broadcast() {
  Application publisher(workload_, workload_.publisher_port);
  const std::uint64_t max_lead = std::min(kMaxLead, kMaxBroadcastLeadBytes / workload_.size);
  while (!stopping_) {
    if (published_ > completed_ + max_lead) {
      std::this_thread::sleep_for(std::chrono::microseconds(500));
      continue;
    }
    published_ += workload_.connections;
    publisher.publish(kBroadcastKey, body_, AMQP_DELIVERY_NONPERSISTENT, {}, kBroadcastExchange);
  }
}

void ApplicationRun::subscribe() {
  Application subscriber(workload_, workload_.consumer_port);
  const std::string queue = subscriber.declare_temporary_queue();
  amqp_queue_bind(subscriber.get(), kAmqpChannel, amqp_view(queue), amqp_view(kBroadcastExchange),
                  amqp_view(kBroadcastKey), amqp_empty_table);
  subscriber.check_reply("queue.bind");
  subscriber.consume(queue, 0);
  subscribed_.count_down();
  while (subscriber.next(stopping_)) ++completed_;
}

void ApplicationRun::get() {
  Application worker(workload_, workload_.consumer_port);
  for (; !stopping_; ++completed_) {
    const auto reply =
        amqp_basic_get(worker.get(), kAmqpChannel, amqp_view(queue_name(0)), /*no_ack=*/0);
    if (reply.reply.id != AMQP_BASIC_GET_OK_METHOD) fail("basic.get returned no message");
    const auto tag = static_cast<const amqp_basic_get_ok_t*>(reply.reply.decoded)->delivery_tag;
    amqp_message_t message;
    if (amqp_read_message(worker.get(), kAmqpChannel, &message, 0).reply_type !=
        AMQP_RESPONSE_NORMAL) {
      fail("cannot read a message");
    }
    amqp_destroy_message(&message);
    amqp_maybe_release_buffers(worker.get());
    worker.ack(tag);
  }
}

void ApplicationRun::reconnect() {
  for (int i = 0; i < kMaxConnectionsPerThread && !stopping_; ++i, ++completed_) {
    Application client(workload_, workload_.publisher_port);
    client.select_confirms();
    amqp_queue_declare(client.get(), kAmqpChannel, amqp_view(queue_name(0)), /*passive=*/1, 0, 0, 0,
                       amqp_empty_table);
    client.check_reply("queue.declare");
    client.publish(queue_name(0), body_, AMQP_DELIVERY_PERSISTENT);
    while (client.await_confirm(Receiver::kWait) == 0) {
    }
  }
}

void ApplicationRun::fill() {
  const auto sender = broker_.open_sender();
  std::vector<MessageNumber> numbers;
  for (MessageNumber next = 0, confirmed = 0; confirmed < workload_.messages; numbers.clear()) {
    while (next < std::min<std::uint64_t>(workload_.messages, confirmed + kFillWindow)) {
      sender->publish(0, next++, body_);
    }
    sender->flush();
    sender->poll(Receiver::kWait, numbers);
    confirmed += numbers.size();
  }
}

}  // namespace segue::bench::peers
