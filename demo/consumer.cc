#include "demo/consumer.h"

#include <fmt/core.h>

#include "demo/message_identity.h"

namespace segue::demo {

namespace {

constexpr std::uint32_t kPrefetch = 500;
constexpr std::size_t kMaxBatch = 500;
constexpr std::chrono::milliseconds kWait{100};

}  // namespace

client::Result<std::unique_ptr<QueueConsumer>> QueueConsumer::start(const std::string& router,
                                                                    const std::string& queue,
                                                                    std::size_t index,
                                                                    SharedChecker& shared_checker) {
  client::ConnectionOptions options;
  options.routers = {router};
  options.client_name = "demo consumer of " + queue;
  client::Result<client::Connection> connection = client::Connection::open(std::move(options));
  if (!connection) return connection.error();
  client::ConsumerOptions consuming;
  consuming.prefetch = kPrefetch;
  client::Result<client::Consumer> consumer = connection->subscribe(queue, consuming);
  if (!consumer) return consumer.error();
  return std::unique_ptr<QueueConsumer>(new QueueConsumer(
      std::move(connection).value(), std::move(consumer).value(), index, shared_checker));
}

QueueConsumer::QueueConsumer(client::Connection connection, client::Consumer consumer,
                             std::size_t index, SharedChecker& shared_checker)
    : connection_(std::move(connection)),
      consumer_(std::move(consumer)),
      index_(index),
      checker_(shared_checker),
      thread_([this] { run(); }) {}

QueueConsumer::~QueueConsumer() {
  stop();
}

void QueueConsumer::stop() {
  stopping_ = true;
  if (!thread_.joinable()) return;
  thread_.join();
  consumer_.close();
  (void)connection_.close();
}

void QueueConsumer::run() {
  while (!stopping_) {
    const client::Result<client::Deliveries> deliveries = consumer_.next_batch(kMaxBatch, kWait);
    if (deliveries) {
      take(deliveries.value());
    } else if (deliveries.error().code != client::ErrorCode::kTimeout) {
      return checker_.with([&](Checker& checker) {
        checker.fail(Check::kProcesses,
                     fmt::format("the consumer of queue '{}' ended: {}", consumer_.queue(),
                                 deliveries.error().to_string()));
      });
    }
  }
}

void QueueConsumer::take(const client::Deliveries& deliveries) {
  std::vector<Arrival> arrivals;
  std::vector<client::Delivery> kept;  // owns the memory that each Arrival::routing_key points to
  arrivals.reserve(deliveries.size());
  kept.reserve(deliveries.size());
  for (const client::Delivery& delivery : deliveries) {
    kept.push_back(delivery);
    arrivals.push_back(read_arrival(delivery));
  }
  last_ = SystemClock().now();
  if (first_ == TimePoint{}) first_ = last_;
  checker_.with([&](Checker& checker) {
    for (const Arrival& arrival : arrivals) checker.on_arrival(index_, arrival);
  });
  deliveries.ack();
}

}  // namespace segue::demo
