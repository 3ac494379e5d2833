#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tests/simulation/client.h"

namespace segue::simulation {

/// Publishes small batches to random queues, and resends unconfirmed messages in each new session.
class Producer final : public Client {
 public:
  Producer(World& world, Network& network, Ledger& ledger, std::string name,
           const std::deque<QueuePlan>& queues)
      : Client(world, network, ledger, std::move(name)), queues_(queues) {}

  /// Publishes one message now, in addition to the random ones. `exchange` must route it to
  /// `queue`. Without `key`, a queue that has keys gets a random one.
  Ledger::MessageId publish(const QueuePlan& queue, const std::string& exchange = "",
                            std::optional<std::uint32_t> key = {});
  /// From now on, publishes only until every queue has confirmed one more message.
  void finish();
  bool is_finished() const { return finishing_ && owed_.empty() && unconfirmed_.empty(); }

 private:
  struct Pending {
    Ledger::MessageId id = 0;
    const QueuePlan* queue = nullptr;
    v1::MessageHeader header = {};
  };

  Duration act() override;
  void on_open() override;
  void on_frame(const v1::RouterFrame& frame, std::string_view bodies) override;
  void create(const QueuePlan& queue, std::optional<std::uint32_t> key = {});
  void send_from(std::uint64_t first);
  void resolve(const v1::Confirm& confirm, const v1::Range& range, const v1::Error* error);

  const std::deque<QueuePlan>& queues_;
  std::uint64_t next_seq_ = 1;
  std::map<std::uint64_t, Pending> unconfirmed_;
  Pending to_repeat_;  // the last message with a deduplication id
  bool finishing_ = false;
  std::vector<const QueuePlan*> owed_;
};

}  // namespace segue::simulation
