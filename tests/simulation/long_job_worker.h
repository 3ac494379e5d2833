#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <string_view>

#include "tests/simulation/client.h"

namespace segue::simulation {

class LongJobs;
class LongJobWorker;

/// One delivery of a long job, as its worker sees it.
struct JobRun {
  enum class State {
    kRunning,
    kRevoked,  // or lost with the session of a worker that does not claim
    kSettled,  // without a confirm so far
    kProven,   // its ack is confirmed, so it was valid from start to end
  };
  const LongJobWorker* worker = nullptr;
  Ledger::MessageId message = 0;
  TimePoint started{};
  TimePoint due{};
  TimePoint ended = TimePoint::max();
  State state = State::kRunning;
  bool is_acked = false;  // before any revocation had arrived
  int claims = 0;         // the number of accepted Consume requests that have named it
  v1::Tickets ticket = {};
};

/// Runs several jobs of a LongJobs queue at once, and claims them in each new session. Unlike the
/// client libraries, it also claims after the grace period and acknowledges revoked deliveries,
/// neither of which may do harm.
class LongJobWorker final : public Client {
 public:
  /// `jobs` must outlive the worker. Without `claims`, it gives its jobs up when a session ends.
  LongJobWorker(World& world, Network& network, Ledger& ledger, LongJobs& jobs, std::string name,
                bool claims);

  bool is_subscribed() const { return is_open() && consumer_ != 0 && !awaits_reply(); }
  /// Makes the worker wait for `absence` after the end of its current session.
  void delay_next_claim(Duration absence) { absence_ = absence; }

 private:
  Duration act() override;
  void on_open() override { subscribe(); }
  Duration on_session_ended() override;
  void on_frame(const v1::RouterFrame& frame, std::string_view bodies) override;
  void subscribe();
  void on_deliver(const v1::Deliver& deliver, std::string_view bodies);
  void on_revoked(const v1::Revoked& revoked);
  void on_settled(const v1::SettleOk& result);
  void settle(std::uint64_t tag, JobRun& run);

  LongJobs& jobs_;
  const bool claims_;
  Duration absence_{};
  std::uint64_t attempts_ = 0;
  std::uint64_t consumer_ = 0;                   // 0 until the next Consume
  std::map<std::uint64_t, JobRun*> held_;        // by tag, including revoked deliveries
  std::map<std::uint64_t, JobRun*> confirming_;  // by tag, which is also the confirm id
  std::deque<const JobRun*> recent_acks_;
};

}  // namespace segue::simulation
