#include "demo/producer.h"

#include <fmt/core.h>

#include "demo/message_identity.h"

namespace segue::demo {

client::Result<std::unique_ptr<Producer>> Producer::start(const ProducerContext& context,
                                                          std::size_t number) {
  client::ConnectionOptions options;
  options.routers = {context.router};
  options.client_name = fmt::format("demo producer {}", number + 1);
  options.full_timeout = context.publish_timeout;
  client::Result<client::Connection> connection = client::Connection::open(std::move(options));
  if (!connection) return connection.error();
  return std::unique_ptr<Producer>(new Producer(context, number, std::move(connection).value()));
}

Producer::Producer(const ProducerContext& context, std::size_t number,
                   client::Connection connection)
    : context_(context), number_(number), connection_(std::move(connection)) {
  connection_.publisher().on_confirm(
      [this](const client::ConfirmEvent& event) { on_confirm(event); });
  thread_ = std::thread([this] { run(); });
}

Producer::~Producer() {
  stop();
}

void Producer::stop() {
  // Closing the connection wakes a publish() that is blocked by too many unconfirmed messages.
  (void)connection_.close(std::chrono::milliseconds(0));
  if (thread_.joinable()) thread_.join();
}

void Producer::run() {
  client::Publisher& publisher = connection_.publisher();
  const std::uint64_t count = context_.plan.count(number_);
  std::uint64_t granted = 0;
  for (std::uint64_t seq = 1; seq <= count; ++seq) {
    if (granted == 0) granted = context_.pace.take(count - seq + 1);
    if (granted == 0) return;
    --granted;
    const std::size_t record = context_.plan.item(number_, seq).record;
    const client::Result<std::uint64_t> published =
        publisher.publish(message_header(context_.file, context_.plan, number_, seq),
                          context_.file.records()[record].body);
    if (published && published.value() == seq) continue;
    const std::string what =
        published ? fmt::format("got the unexpected sequence number {}", published.value())
                  : "could not be published: " + published.error().to_string();
    return context_.shared_checker.with([&](Checker& checker) {
      checker.fail(Check::kConfirmed,
                   fmt::format("message {} of producer {} {}", seq, number_ + 1, what));
    });
  }
  finished_ = true;
}

void Producer::on_confirm(const client::ConfirmEvent& event) {
  context_.shared_checker.with([&](Checker& checker) {
    for (const client::SeqRange& range : event.confirmed) {
      checker.on_confirmed(number_, range.first, range.last);
    }
    for (const client::SeqRange& range : event.unroutable) {
      checker.on_unroutable(number_, range.first, range.last);
    }
    for (const client::Rejection& rejection : event.rejected) {
      checker.on_rejected(number_, rejection.seqs.first, rejection.seqs.last,
                          rejection.error.to_string());
    }
  });
}

}  // namespace segue::demo
