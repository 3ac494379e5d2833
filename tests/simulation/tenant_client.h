#pragma once

#include <cstddef>
#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "tests/simulation/client.h"
#include "tests/simulation/flow_run.h"

namespace segue::simulation {

/// A native session in one virtual host, which a test scripts. It handles many thousands of tiny
/// messages in batches, and records them in the run's AmqpLedger. Calls run the simulation until
/// they are answered. The run fails if the session ends, or if anything is refused.
class TenantClient final : public Client {
 public:
  using MessageId = AmqpLedger::MessageId;
  using MessageIds = std::vector<MessageId>;

  /// Connects to the busy router.
  TenantClient(FlowRun& run, const std::string& vhost);

  const std::string& vhost() const { return virtual_host_; }
  v1::Reply ask(v1::Request request);
  /// Returns the number of the queue's ready messages.
  std::uint64_t count_ready(const std::string& queue);

  /// Publishes new messages. They have `key` as their correlation id. If that is empty, each has a
  /// deduplication id of its own instead.
  MessageIds publish(const std::string& queue, std::size_t count, const std::string& key = {});
  /// Publishes messages that the ledger knows already, as publish() does.
  void send_messages(const std::string& queue, const MessageIds& ids, const std::string& key = {});

  /// Starts a consumer that acknowledges every message at once, except for the hung jobs.
  void consume(const std::string& queue);
  /// Makes this message a hung job, which stays unacknowledged until finish_hung_jobs().
  void hang_on(MessageId id) { hangs_on_.insert(id); }
  void finish_hung_jobs();
  /// Waits until the consumers have acknowledged all published messages, and cancels them.
  void finish();

 private:
  struct Delivery {
    std::uint64_t consumer = 0;
    std::uint64_t tag = 0;
    MessageId id = 0;
  };

  Duration act() override { return 1h; }
  void on_open() override;
  void on_frame(const v1::RouterFrame& frame, std::string_view bodies) override;
  void on_deliver(const v1::Deliver& deliver, std::string_view bodies);
  /// Requires that all deliveries have the same consumer.
  void acknowledge(const std::vector<Delivery>& deliveries);

  FlowRun& run_;
  bool has_opened_ = false;
  std::uint64_t next_seq_ = 1;
  std::uint64_t confirmed_ = 0;
  std::int64_t unacknowledged_ = 0;  // of the published messages, without the repeated ones
  std::uint64_t last_consumer_ = 0;
  std::set<MessageId> hangs_on_;
  std::vector<Delivery> hung_jobs_;
  v1::Reply reply_;
};

}  // namespace segue::simulation
