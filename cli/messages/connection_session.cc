#include "cli/messages/connection_session.h"

#include <algorithm>
#include <chrono>
#include <map>

#include "client/operator_calls.h"

namespace segue::cli {

namespace {

constexpr std::chrono::milliseconds kInterruptCheckInterval{200};

Status status_of_error(const client::Error& error) {
  switch (error.code) {
    case client::ErrorCode::kClosed:
    case client::ErrorCode::kDisconnected:
      return {Code::kTimeout, error.text};  // the operation may have taken effect
    default:
      return {code_from_number(static_cast<std::uint32_t>(error.code)), error.text};
  }
}

/// Decides how long a command waits for its publishes.
class ConfirmPatience {
 public:
  ConfirmPatience(Console& console, client::Connection& connection)
      : console_(console), connection_(connection) {}

  void on_progress() { progress_at_ = std::chrono::steady_clock::now(); }
  bool has_ended() {
    constexpr std::chrono::seconds kNormal{60};
    constexpr std::chrono::seconds kAfterInterrupt{5};
    const bool is_stopping = console_.stop_requested();
    if (!is_stopping && connection_.congested()) on_progress();
    return console_.stop_again() || std::chrono::steady_clock::now() - progress_at_ >
                                        (is_stopping ? kAfterInterrupt : kNormal);
  }

 private:
  Console& console_;
  client::Connection& connection_;
  std::chrono::steady_clock::time_point progress_at_ = std::chrono::steady_clock::now();
};

}  // namespace

ConnectionSession::ConnectionSession(Console& console, client::Connection& connection)
    : console_(console), connection_(connection) {
  connection_.publisher().on_confirm(
      [this](const client::ConfirmEvent& event) { on_confirm(event); });
}

ConnectionSession::~ConnectionSession() {
  connection_.publisher().on_confirm({});
}

client::ConnectionOptions ConnectionSession::connection_options() {
  client::ConnectionOptions options;
  options.full_timeout = kInterruptCheckInterval;
  return options;
}

Result<v1::Reply> ConnectionSession::request(const v1::Request& request, std::string& bodies) {
  client::Result<v1::Reply> reply = client::call(connection_.admin(), request, bodies);
  if (reply) return std::move(*reply);
  last_error_ = reply.error();
  return status_of_error(last_error_);
}

bool ConnectionSession::must_pause() {
  // Looking for an interrupt takes a system call, which costs more than most filters do.
  const auto now = std::chrono::steady_clock::now();
  if (now < next_interrupt_check_) return false;
  if (console_.stop_requested()) return true;
  next_interrupt_check_ = now + std::chrono::milliseconds(1);
  return false;
}

client::Error ConnectionSession::error_of(const Status& status) const {
  if (status == status_of_error(last_error_)) return last_error_;
  return {static_cast<client::ErrorCode>(status.code()), {}, status.message()};
}

void ConnectionSession::on_confirm(const client::ConfirmEvent& event) {
  const std::lock_guard lock(mutex_);
  for (const client::SeqRange& seqs : event.unroutable)
    settled_.emplace_back(seqs, Status(Code::kNoRoute, "the message matches no queue"));
  for (const client::SeqRange& seqs : event.confirmed) settled_.emplace_back(seqs, Status());
  for (const client::Rejection& rejection : event.rejected)
    settled_.emplace_back(rejection.seqs, status_of_error(rejection.error));
  has_settled_.notify_one();
}

std::vector<Status> ConnectionSession::publish(const std::vector<StoredMessage>& messages) {
  std::vector<Status> outcomes(messages.size(),
                               Status(Code::kShardBlocked, "the broker accepts no messages"));
  const Status unconfirmed(Code::kTimeout, "no confirm has arrived");
  ConfirmPatience patience(console_, connection_);
  std::map<std::uint64_t, std::size_t> open;  // the index of each unsettled sequence number
  for (std::size_t i = 0; i < messages.size();) {
    const auto seq = client::publish_serialized(
        connection_.admin(), messages[i].header.SerializeAsString(), messages[i].body.view());
    if (!seq && seq.error().code == client::ErrorCode::kWindowFull) {
      if (patience.has_ended()) break;
      continue;
    }
    patience.on_progress();
    if (seq) open.emplace_hint(open.end(), *seq, i);
    outcomes[i++] = seq ? unconfirmed : status_of_error(seq.error());
  }
  while (!open.empty()) {
    std::unique_lock lock(mutex_);
    has_settled_.wait_for(lock, kInterruptCheckInterval, [this] { return !settled_.empty(); });
    const auto settled = std::exchange(settled_, {});
    lock.unlock();
    if (settled.empty() && patience.has_ended()) break;
    // The broker also confirms an unroutable message. Keep NO_ROUTE, which is listed first.
    for (const auto& [seqs, outcome] : settled) {
      patience.on_progress();
      for (auto at = open.lower_bound(seqs.first); at != open.end() && at->first <= seqs.last;
           at = open.erase(at))
        outcomes[at->second] = outcome;
    }
  }
  return outcomes;
}

}  // namespace segue::cli
