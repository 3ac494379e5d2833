#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "tests/simulation/amqp_client.h"
#include "tests/simulation/amqp_ledger.h"

namespace segue::simulation {

/// Publishes persistent messages to one queue, as fast as its plan and its socket allow.
class AmqpPublisher final : public AmqpClient {
 public:
  struct Plan {
    AmqpQueue queue = {};
    std::size_t count = 1;
    std::size_t bytes = 100;
    std::size_t max_bytes = 0;  // if set, sizes are random between `bytes` and this
    std::size_t window = 1;     // the most unconfirmed messages, or 0 to publish without confirms
    Duration interval{};        // between two messages
    std::uint64_t bytes_per_second = 0;  // of the link; 0 means no limit
    /// If true, the publisher may be refused, closed or killed. Only its confirmed messages must
    /// then arrive.
    bool is_expendable = false;
    /// If set, the run fails with the name `failure` unless each message reaches a reader within
    /// this time of its publish.
    Duration deadline{};
    std::string failure = {};
  };

  AmqpPublisher(World& world, SimulatedRouter& target, AmqpLedger& ledger, std::string name,
                const Plan& plan)
      : AmqpClient(world, target, std::move(name), plan.queue.vhost, plan.bytes_per_second),
        ledger_(ledger),
        plan_(plan) {}

  /// Returns true if the publisher has ended, or has sent everything and awaits no confirm.
  bool is_done() const {
    return has_ended() || (published_ == plan_.count && unconfirmed_.empty() && !is_backed_up());
  }
  /// Returns true if a reader has received the plan's last message.
  bool is_delivered() const { return published_ == plan_.count && ledger_.is_delivered(last_); }

 private:
  void on_open() override;
  void on_method(const Method& method) override;
  Duration act() override;
  bool may_be_closed() const override { return plan_.is_expendable; }
  void publish();

  AmqpLedger& ledger_;
  const Plan plan_;
  std::uint64_t published_ = 0;
  AmqpLedger::MessageId last_ = 0;
  TimePoint next_publish_{};
  std::map<std::uint64_t, AmqpLedger::MessageId> unconfirmed_;  // by delivery tag
};

}  // namespace segue::simulation
