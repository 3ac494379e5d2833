// Segue, through its C++ client library.
#include <segue/client.h>

#include "broker.h"
#include "support.h"

namespace segue::bench::peers {
namespace {

template <typename T>
T value_or_fail(client::Result<T> result) {
  if (!result) fail(result.error().to_string());
  return std::move(*result);
}

client::Connection connect_to_segue(const Workload& workload) {
  client::ConnectionOptions options;
  options.routers = {"tcp://127.0.0.1:" + std::to_string(workload.port)};
  // The driver enforces the window, so the library must never block.
  options.max_in_flight_messages = 2 * workload.window;
  return value_or_fail(client::Connection::open(options));
}

class SegueSender : public Sender {
 public:
  explicit SegueSender(const Workload& workload)
      : ids_(workload.ids), connection_(connect_to_segue(workload)) {
    for (std::size_t queue = 0; queue < workload.queues; ++queue) {
      auto& header = headers_.emplace_back();
      header.routing_key = queue_name(queue);
      if (workload.headers) {
        for (const auto& [name, value] : kApplicationHeaders)
          header.properties.headers[name] = value;
      }
      prepared_.emplace_back(header);
    }
    connection_.publisher().on_confirm([this](const client::ConfirmEvent& event) {
      if (!event.rejected.empty() || !event.unroutable.empty()) fail("a publish was rejected");
      // Sequence numbers start at 1.
      for (const auto& range : event.confirmed) inbox_.add(range.first - 1, range.last - 1);
    });
  }

  void publish(std::size_t queue, MessageNumber number, std::string_view body) override {
    if (ids_) {
      headers_[queue].properties.message_id = message_id(number);
      value_or_fail(connection_.publisher().publish(headers_[queue], body));
    } else {
      value_or_fail(connection_.publisher().publish(prepared_[queue], body));
    }
  }

  void poll(std::chrono::microseconds timeout, std::vector<MessageNumber>& confirmed) override {
    inbox_.take(timeout, confirmed);
  }

 private:
  bool ids_;
  std::vector<client::MessageHeader> headers_;
  std::vector<client::PreparedHeader> prepared_;
  ConfirmInbox inbox_;
  client::Connection connection_;  // last, because its thread uses `inbox_`
};

class SegueReceiver : public Receiver {
 public:
  explicit SegueReceiver(const Workload& workload)
      : prefetch_(workload.prefetch), connection_(connect_to_segue(workload)) {
    client::ConsumerOptions options;
    options.prefetch = static_cast<decltype(options.prefetch)>(prefetch_);
    for (std::size_t queue = 0; queue < workload.queues; ++queue) {
      consumers_.push_back(value_or_fail(connection_.subscribe(queue_name(queue), options)));
      if (workload.queues == 1) break;
      if (const auto added = poller_.add(consumers_.back(), queue); !added)
        fail(added.error().to_string());
    }
  }

  std::size_t receive() override {
    if (consumers_.size() == 1) return receive_from(consumers_.front(), kWait);
    std::size_t count = 0;
    for (const std::uint64_t queue : poller_.wait(kWait))
      count += receive_from(consumers_[queue], {});
    return count;
  }

 private:
  std::size_t receive_from(client::Consumer& consumer, std::chrono::milliseconds timeout) const {
    auto batch = consumer.next_batch(prefetch_, timeout);
    if (!batch) return 0;
    batch->ack();
    return batch->size();
  }

  std::size_t prefetch_;
  client::Connection connection_;
  std::vector<client::Consumer> consumers_;
  client::ConsumerPoller poller_;
};

class SegueBroker : public Broker {
 public:
  explicit SegueBroker(const Workload& workload) : workload_(workload) {}

  void create_queues() override {
    auto connection = connect_to_segue(workload_);
    for (std::size_t queue = 0; queue < workload_.queues; ++queue) {
      value_or_fail(connection.admin().declare_queue(queue_name(queue)));
    }
  }

  void delete_queues() override {
    auto connection = connect_to_segue(workload_);
    for (std::size_t queue = 0; queue < workload_.queues; ++queue) {
      (void)connection.admin().delete_queue(queue_name(queue));
    }
  }

  std::unique_ptr<Sender> open_sender() override {
    return std::make_unique<SegueSender>(workload_);
  }

  std::unique_ptr<Receiver> open_receiver() override {
    return std::make_unique<SegueReceiver>(workload_);
  }

 private:
  const Workload& workload_;
};

}  // namespace

std::unique_ptr<Broker> make_segue(const Workload& workload) {
  return std::make_unique<SegueBroker>(workload);
}

}  // namespace segue::bench::peers
