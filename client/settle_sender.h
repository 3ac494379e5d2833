#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <vector>

#include "client/consumer_core.h"
#include "client/link/link_writer.h"

namespace segue::client {

/// Writes a connection's Settle frames, and matches them with their confirmations. Requires
/// IoMailbox::lock_connection().
class SettleSender {
 public:
  using Done = std::shared_ptr<std::promise<Status>>;

  /// Sends settlements, given as tags, without asking for a confirmation.
  void send(std::uint64_t consumer, const std::vector<SettledRange>& tags, LinkWriter& writer);
  /// Queues a settlement for send_confirmed(). `done` receives the broker's answer.
  void add_confirmed(std::shared_ptr<ConsumerCore> consumer, SettledRange ids, Done done);
  /// Sends the queued settlements that need not wait for a claim, and fails those of lost
  /// deliveries. `writer` is null while there is no session.
  void send_confirmed(std::uint64_t session, TimePoint now, LinkWriter* writer);
  /// Completes `done` once the router has read all frames so far, or the session has ended.
  void flush(const Done& done, LinkWriter* writer);
  void on_settle_ok(const v1::SettleOk& reply);
  /// Fails the settlements that await a confirmation.
  void end_session(const Error& reason);

  bool has_unsent() const { return !unsent_.empty(); }
  bool awaits_reply() const { return !unanswered_.empty(); }

 private:
  using Settled = std::function<void(const Status&)>;
  struct ConfirmedSettle {
    std::shared_ptr<ConsumerCore> consumer;
    SettledRange ids;
    Done done;

    void complete(const Status& status) const;
  };

  void write(std::uint64_t consumer, const std::vector<SettledRange>& tags, Settled settled,
             LinkWriter& writer);

  std::deque<ConfirmedSettle> unsent_;
  std::uint64_t last_confirm_id_ = 0;
  std::map<std::uint64_t, Settled> unanswered_;
  bool has_unconfirmed_ = false;  // in this session, since the last flush
};

}  // namespace segue::client
