#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "tests/simulation/amqp_client.h"
#include "tests/simulation/simulation.h"

namespace segue::simulation {

/// A queue that gets both messages that nobody asked to keep and ones that must be kept. Its
/// consumer acknowledges most at once, holds some, and requeues others.
class MixedQueue {
 public:
  /// Declares the queue on `shard`, and starts the traffic. Replaces clients that are closed.
  MixedQueue(Simulation& simulation, ShardId shard, bool is_durable);

  /// Excuses the loss of the messages that the queue's leader may not have logged yet.
  void on_leader_crash();
  /// Requires only the confirmed messages from now on, because faults are not announced.
  void expect_any_fault() { expects_any_fault_ = true; }
  void stop_publishing() { is_publishing_ = false; }
  /// Fails the run if a message is neither acknowledged nor excused. Call once the queue is empty.
  void check_complete();

 private:
  enum class Role { kUnconfirmed, kConfirmed, kConsumer };
  struct Message {
    std::size_t publisher = 0;
    bool may_skip_log = false;
    TimePoint published_at;
    TimePoint delivered_at = TimePoint::max();
    bool is_safe = false;  // it was confirmed, or a message after it in the queue was
    bool is_excused = false;
    bool is_acknowledged = false;
  };

  class Client final : public AmqpClient {
   public:
    Client(MixedQueue& queue, Role role);
    Role role() const { return role_; }

   private:
    struct Job {
      std::uint64_t tag = 0;
      std::size_t message = 0;
    };

    void on_open() override;
    void on_method(const Method& method) override;
    void on_body(std::string_view body) override;
    Duration act() override;
    bool may_be_closed() const override { return queue_.expects_any_fault_; }
    void publish();

    MixedQueue& queue_;
    const Role role_;
    const std::size_t number_;
    TimePoint next_publish_{};
    std::vector<std::size_t> published_;  // by the tag of the confirm, minus 1
    std::size_t answered_ = 0;
    std::uint64_t tag_ = 0;
    bool is_redelivered_ = false;
    std::multimap<TimePoint, Job> jobs_;  // by their end
  };

  void keep_clients();
  void on_confirmed(std::size_t number);
  void on_delivered(std::size_t number, bool is_redelivered);

  Simulation& simulation_;
  World& world_ = simulation_.world();
  const std::string name_;
  const bool is_durable_;
  bool expects_any_fault_ = false;
  bool is_publishing_ = true;
  std::deque<Client> clients_;
  std::vector<Message> messages_;
  std::map<std::size_t, std::size_t> newest_delivered_;  // by publisher
};

}  // namespace segue::simulation
