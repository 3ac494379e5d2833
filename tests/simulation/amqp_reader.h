#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tests/simulation/amqp_client.h"
#include "tests/simulation/amqp_ledger.h"

namespace segue::simulation {

/// Receives and acknowledges messages. Like pika's BlockingConnection, it reads its socket only
/// between two jobs.
class AmqpReader final : public AmqpClient {
 public:
  struct Plan {
    std::vector<AmqpQueue> queues = {};  // at least one, and all of the same virtual host
    std::uint16_t prefetch = 0;          // 0 means no limit
    bool gets = false;                   // if true, polls the first queue with basic.get
    bool stalls = false;                 // if true, reads nothing once it has asked for messages
    Duration job_time{};                 // for each message
    std::uint64_t bytes_per_second = 0;  // of the link; 0 means no limit
  };

  AmqpReader(World& world, SimulatedRouter& target, AmqpLedger& ledger, std::string name,
             const Plan& plan)
      : AmqpClient(world, target, std::move(name), plan.queues.at(0).vhost, plan.bytes_per_second),
        ledger_(ledger),
        plan_(plan) {}

  /// Stops reading and acknowledging for `duration`.
  void stall(Duration duration);

 private:
  void on_open() override;
  void on_method(const Method& method) override;
  void on_body(std::string_view body) override;
  void on_ended() override;
  Duration act() override;
  bool is_reading() const override { return !job_ && world_.now() >= busy_until_; }
  bool may_be_closed() const override;
  void acknowledge();

  AmqpLedger& ledger_;
  const Plan plan_;
  std::uint64_t tag_ = 0;  // of the latest delivery
  bool is_redelivered_ = false;
  std::optional<AmqpLedger::MessageId> job_;
  TimePoint busy_since_{};
  TimePoint busy_until_{};
  TimePoint next_get_{};  // TimePoint::max() while a get is unanswered
};

}  // namespace segue::simulation
