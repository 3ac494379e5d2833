#include "tests/simulation/tenant_client.h"

#include <fmt/format.h>

#include <ranges>
#include <utility>

namespace segue::simulation {

constexpr std::uint32_t kTenantBatchMessages = 1000;

TenantClient::TenantClient(FlowRun& run, const std::string& vhost)
    : Client(run.world(), run.network(), run.ledger(), "client-" + vhost, run.busy_router().id()),
      run_(run) {
  virtual_host_ = vhost;
  run_.run_until("a native session opens", [this] { return is_open(); });
}

void TenantClient::on_open() {
  if (std::exchange(has_opened_, true)) world_.fail("closed without cause: " + id());
}

v1::Reply TenantClient::ask(v1::Request request) {
  if (!is_open()) return {};
  call(std::move(request), [this](const v1::Reply& reply) {
    if (reply.has_error())
      world_.fail(fmt::format("refused without cause: {}: {}", id(), reply.error().text()));
    reply_ = reply;
  });
  run_.run_until("a request is answered", [this] { return !awaits_reply(); });
  return std::exchange(reply_, {});
}

std::uint64_t TenantClient::count_ready(const std::string& queue) {
  v1::Request request;
  request.mutable_queue_declare()->set_name(queue);
  request.mutable_queue_declare()->set_passive(true);
  return ask(std::move(request)).queue_declare_ok().ready();
}

TenantClient::MessageIds TenantClient::publish(const std::string& queue, std::size_t count,
                                               const std::string& key) {
  // The ledger checks the order of each publisher, which is promised for one queue and key.
  const std::string publisher = fmt::format("{}/{}/{}", id(), queue, key);
  MessageIds ids(count);
  for (MessageId& one : ids) one = run_.messages().add(publisher, queue, AmqpLedger::kMinBodyBytes);
  unacknowledged_ += std::ssize(ids);
  send_messages(queue, ids, key);
  return ids;
}

void TenantClient::send_messages(const std::string& queue, const MessageIds& ids,
                                 const std::string& key) {
  for (const auto part : ids | std::views::chunk(kTenantBatchMessages)) {
    if (!is_open() || !world_.failure().empty()) return;
    v1::ClientFrame frame;
    frame.mutable_publish()->set_first_seq(next_seq_);
    frame.mutable_publish()->set_settled_below(next_seq_);
    v1::MessageBatch& batch = *frame.mutable_publish()->mutable_batch();
    std::string bodies;
    for (const MessageId one : part) {
      if (key.empty()) {
        batch.add_header_index(static_cast<std::uint32_t>(batch.headers_size()));
        auto& headers = *batch.add_headers()->mutable_properties()->mutable_headers();
        headers["x-deduplication-id"].set_string_value(std::to_string(one));
      }
      batch.add_sizes(AmqpLedger::kMinBodyBytes);
      bodies += run_.messages().body_of(one);
      run_.messages().require(one);
    }
    if (!key.empty()) batch.add_headers()->mutable_properties()->set_correlation_id(key);
    for (v1::MessageHeader& header : *batch.mutable_headers()) header.set_routing_key(queue);
    next_seq_ += part.size();
    send(std::move(frame), std::move(bodies));
    run_.run_until("a batch is confirmed", [this] { return confirmed_ + 1 == next_seq_; });
  }
}

void TenantClient::consume(const std::string& queue) {
  v1::Request request;
  request.mutable_consume()->set_queue(queue);
  request.mutable_consume()->set_consumer(++last_consumer_);
  request.mutable_consume()->set_prefetch_count(kTenantBatchMessages);
  ask(std::move(request));
}

void TenantClient::finish_hung_jobs() {
  hangs_on_.clear();
  for (const Delivery& job : std::exchange(hung_jobs_, {})) acknowledge({job});
}

void TenantClient::finish() {
  run_.expect_within(1min, "loss or deadlock: of a message from " + id(),
                     [this] { return unacknowledged_ == 0; });
  for (std::uint64_t consumer = 1; consumer <= last_consumer_; ++consumer) {
    v1::Request request;
    request.mutable_cancel()->set_consumer(consumer);
    ask(std::move(request));
  }
}

void TenantClient::on_frame(const v1::RouterFrame& frame, std::string_view bodies) {
  if (frame.has_deliver()) on_deliver(frame.deliver(), bodies);
  for (const v1::Range& range : frame.confirm().confirmed())
    confirmed_ += range.last() - range.first() + 1;
  for (const v1::Rejected& rejected : frame.confirm().rejected())
    world_.fail(fmt::format("refused without cause: {}: {}", id(), rejected.error().text()));
}

void TenantClient::on_deliver(const v1::Deliver& deliver, std::string_view bodies) {
  std::vector<Delivery> finished;
  std::uint64_t tag = deliver.first_tag();
  for (const std::uint32_t bytes : deliver.batch().messages().sizes()) {
    // This client acknowledges every message and never disconnects, so a redelivery is a fault.
    const auto message =
        run_.messages().on_delivered(id(), bodies.substr(0, bytes), /*redelivered=*/false);
    if (!message) return;
    bodies.remove_prefix(bytes);
    (hangs_on_.contains(*message) ? hung_jobs_ : finished)
        .push_back({deliver.consumer(), tag++, *message});
  }
  acknowledge(finished);
}

void TenantClient::acknowledge(const std::vector<Delivery>& deliveries) {
  if (deliveries.empty() || !is_open()) return;
  v1::ClientFrame frame;
  v1::Settle& settle = *frame.mutable_settle();
  settle.set_consumer(deliveries.front().consumer);
  v1::Range* tags = nullptr;
  for (const Delivery& delivery : deliveries) {
    if (tags == nullptr || tags->last() + 1 != delivery.tag) {
      v1::SettledTags& settled = *settle.add_settled();
      settled.set_outcome(v1::OUTCOME_ACK);
      tags = settled.mutable_tags();
      tags->set_first(delivery.tag);
    }
    tags->set_last(delivery.tag);
    run_.messages().on_acknowledged(delivery.id);
    --unacknowledged_;
  }
  send(std::move(frame));
}

}  // namespace segue::simulation
