#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "tests/simulation/client.h"

namespace segue::simulation {

class WorkerPool;

/// One of the consumers of a WorkerPool. Requeues the pool's poison message, and acknowledges the
/// other messages according to its habit.
class Worker final : public Client {
 public:
  enum class Habit {
    kPrompt,   // acknowledges every message soon
    kLongJob,  // is prompt at first, and then stays busy with one message
    kBatches,  // acknowledges only when it holds a full batch
  };

  /// `pool` must outlive the worker.
  Worker(World& world, Network& network, Ledger& ledger, WorkerPool& pool, Habit habit);

  /// Ends a long job or an incomplete batch, and makes the worker prompt.
  void become_prompt() { habit_ = Habit::kPrompt; }
  /// Stops the deliveries to this worker.
  void pause_deliveries();
  /// Resumes the deliveries. The worker then acknowledges what it holds once per `job_time`.
  void resume_deliveries(std::uint32_t prefetch, Duration job_time);
  /// Returns true once the router has answered the subscription and the last pause or resume.
  bool is_subscribed() const { return subscribed_ && !must_send_qos_ && !awaits_reply(); }

  Habit habit() const { return habit_; }
  /// Returns the deliveries that are neither settled nor revoked, by their tags.
  const std::map<std::uint64_t, Ledger::MessageId>& held() const { return held_; }

 private:
  Duration act() override;
  void on_open() override;
  void on_frame(const v1::RouterFrame& frame, std::string_view bodies) override;
  void subscribe();
  void send_qos();
  void settle();
  /// Acknowledges the revoked deliveries, which must not remove their messages.
  void on_revoked(const v1::Range& tags);
  /// Checks that an earlier delivery of the message at `position` was settled or revoked.
  void check_revoked(Ledger::MessageId message, std::uint64_t position);

  WorkerPool& pool_;
  Habit habit_;
  const std::uint32_t batch_size_ = 2 + static_cast<std::uint32_t>(world_.below(3));
  std::uint32_t prefetch_ = 0;
  Duration job_time_{};  // 0 selects a random time for each job
  bool has_long_job_ = false;
  bool paused_ = false;
  bool subscribed_ = false;
  bool must_send_qos_ = false;
  std::uint64_t subscription_ = 0;
  std::map<std::uint64_t, Ledger::MessageId> held_;
  /// The queue positions of `held_`. A resent message has one id but two positions.
  std::map<std::uint64_t, std::uint64_t> positions_;
};

}  // namespace segue::simulation
