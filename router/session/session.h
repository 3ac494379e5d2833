#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/loop_time.h"
#include "common/base/memory_account.h"
#include "common/base/status.h"
#include "common/sockets/borrowed_socket.h"
#include "router/base/ids.h"
#include "router/flow/overload_policy.h"
#include "router/session/principal.h"
#include "router/session/publish_ledger.h"
#include "router/session/session_output.h"
#include "segue/v1/catalog.pb.h"

namespace segue::router {

/// One client's session, in any protocol: its identity, state and publish flow control. close() and
/// a failed send only mark the session as ended. SessionCore destroys it later, when no caller
/// still uses it. Not thread-safe.
class Session {
 public:
  struct Identity {
    SessionId id;
    std::string protocol;
    std::string client_name;
    std::string vhost;
    /// The id for deduplicating resent publishes, as sent in the client's Hello. After login it is
    /// prefixed with the user name, if any.
    std::string producer_id;
    std::string address = {};  // the client's IP address, or "local"
    /// True for the session of one management API request or password check. It starts without a
    /// virtual host, is not listed, and counts towards no limit on sessions.
    bool management = false;
    /// See Hello.accepts_no_catalog.
    bool accepts_no_catalog = false;
    /// See Hello.accepts_reconnect.
    bool accepts_reconnect = false;
    Dialect dialect = {};
    /// Limits the serialized header of a published message.
    std::uint64_t max_header_bytes = 64 << 10;
    /// See SessionDescription. The properties are a serialized FieldTable.
    std::string client_properties = {};
    std::string mechanism = {};
    SocketEnds ends = {};
    std::string protocol_version = {};
    std::string container_id = {};
    /// See Principal.
    std::string client_id = {};
    std::string login = {};
  };
  /// Collects the ended sessions that await destruction. Must outlive the session.
  using EndedList = std::vector<SessionId>;

  /// `shared_bodies` counts the large bodies in the output of all sessions, and must outlive this
  /// one.
  Session(Identity identity, PublishLedger::Options ledger, std::unique_ptr<SessionOutput> output,
          const LoopTime& time, EndedList& ended, MemoryAccount& shared_bodies);

  const Identity& identity() const { return identity_; }
  const Dialect& dialect() const { return identity_.dialect; }
  SessionId id() const { return identity_.id; }
  /// Returns the fields that identify the client.
  v1::SessionDescription describe() const;
  void set_vhost(std::string vhost) { identity_.vhost = std::move(vhost); }
  SessionOutput& output() const { return *output_; }
  const std::shared_ptr<PublishLedger>& ledger() const { return ledger_; }

  /// Sets the producer identity. `session` is a counter that increases each time the producer
  /// reconnects, even to a different router.
  void set_producer(std::string id, std::uint64_t epoch) {
    identity_.producer_id = std::move(id);
    ledger_->set_producer(identity_.producer_id, epoch);
  }

  /// Makes the nodes refuse the session's catalog changes and displacing consumers once a newer
  /// connection has raised the fence. Its publishes are fenced by their producer id instead.
  void set_fence(std::shared_ptr<const v1::Fence> fence) { fence_ = std::move(fence); }
  /// Returns null unless set_fence() was called.
  const std::shared_ptr<const v1::Fence>& fence() const { return fence_; }

  /// Returns the logged-in user, or "" if the cluster had no users when the session opened.
  const std::string& user() const { return principal_.name; }
  /// Returns whose rights the session has. Use this instead of user() for every decision.
  const Principal& principal() const { return principal_; }
  /// Sets the user. `provisional` means that the router skipped authentication because its catalog
  /// listed no users. That catalog may have been outdated (see CatalogView::complete()).
  void set_user(Principal user, bool provisional) {
    principal_ = std::move(user);
    provisional_login_ = provisional;
  }
  bool provisional_login() const { return provisional_login_; }
  /// Marks a session that was opened without a catalog, and may only read the cluster's status.
  void set_status_only() { status_only_ = true; }
  bool status_only() const { return status_only_; }
  /// Returns true if the user was deleted after the login.
  bool user_deleted() const { return user_deleted_; }
  void set_user_deleted() { user_deleted_ = true; }
  /// Counts the pending and successful requests to create a user, of a session without a login.
  std::uint32_t& user_creations() { return user_creations_; }
  /// Set when the user loses access. The session closes once its pending requests complete, or at
  /// `deadline` at the latest.
  struct Revocation {
    Status reason;
    TimePoint deadline;
  };
  std::optional<Revocation>& revocation() { return revocation_; }

  /// Returns true once the client has logged in.
  bool open() const { return open_; }
  void set_open() {
    open_ = true;
    opened_at_ = time_.now;
    opened_ms_ = time_.wall_ms;
    older_sample_.at = newer_sample_.at = time_.now;
  }
  /// The exclusive queue that backs the pseudo-queue amq.reply-to for this session.
  struct ReplyQueue {
    std::string name;  // empty until the queue is declared
    bool declaring = false;
  };
  ReplyQueue& reply_queue() { return reply_queue_; }

  /// Returns the time of the login, in Unix milliseconds.
  std::int64_t opened_ms() const { return opened_ms_; }
  Duration open_for() const { return time_.now - opened_at_; }
  /// Returns true if this session's `session_opened` event has been written to the router's log.
  bool logged() const { return logged_; }
  void set_logged() { logged_ = true; }

  /// The actions and objects of the reads that the audit log has recently recorded.
  using Reads = std::set<std::pair<std::string_view, std::string>>;
  Reads& audited_reads() { return audited_reads_; }

  /// Reports that the session's memory use may change. Sending output and ending do so themselves.
  /// See SessionTable::set_idle().
  void wake() {
    if (on_wake_) std::exchange(on_wake_, nullptr)();
  }
  void call_on_wake(std::function<void()> callback) { on_wake_ = std::move(callback); }

  /// These send output to the client. They do nothing once the session has ended.
  void send(v1::RouterFrame& frame, const std::vector<SharedBytes>* body = nullptr);
  void deliver(v1::RawDeliverFrame& frame, const SharedBytes& bodies, std::uint32_t count);
  /// Returns the memory of the large bodies to which the output still refers. Other sessions may
  /// refer to the same ones.
  std::uint64_t shared_bytes() const { return own_bodies_ == nullptr ? 0 : own_bodies_->used(); }
  /// Returns the part of shared_bytes() that is not for a consumer, such as the results of gets.
  std::uint64_t reply_bytes() const { return reply_bodies_ == nullptr ? 0 : reply_bodies_->used(); }
  /// Returns the number of messages sent to the session's consumers and gets.
  std::uint64_t delivered() const { return delivered_; }
  /// Returns the messages per second that the session has published and received since the last but
  /// one sample_messages(), or since its login.
  double message_rate() const;
  void sample_messages();
  /// Returns when the client last settled a delivery, or was reported to have received one.
  TimePoint consumed_at() const { return consumed_at_; }
  void note_consumed() { consumed_at_ = time_.now; }

  /// Valid while PublishLedger::is_blocked(). The connection keeps it up to date.
  Blockage& blockage() { return blockage_; }

  /// Returns true if the client has gone, and the session only remains to store its publishes. See
  /// SessionTable::set_left().
  bool has_left() const { return has_left_; }
  void set_left() { has_left_ = true; }
  /// Returns false once such a session has given up its exclusive queues.
  bool owns_queues() const { return owns_queues_; }
  void disown_queues() { owns_queues_ = false; }

  /// Marks the session as ended. The client will receive a Close frame.
  void close(Status reason) { end(std::move(reason), true); }
  void close(Code code, std::string text) { close(Status(code, std::move(text))); }
  /// Marks the session as ended without notifying the client, which has disconnected or opened a
  /// new session.
  void drop(Status reason) { end(std::move(reason), false); }
  /// Records that the broker caused the end of the session, for example by a restart. The end then
  /// counts neither as a failed delivery nor as a consumer leaving an auto-delete queue.
  void set_interrupted() { interrupted_ = true; }
  bool interrupted() const { return interrupted_; }
  /// Acts like set_interrupted(), but also lets the client claim its running jobs in a new session.
  void set_awaits_claims() { interrupted_ = awaits_claims_ = true; }
  bool awaits_claims() const { return awaits_claims_; }
  /// Records that the client was sent Reconnect, and has until `deadline` to leave.
  void set_leaving(TimePoint deadline) { leaving_until_ = deadline; }
  bool is_leaving() const { return time_.now < leaving_until_; }
  /// Records that the client has asked for the end of the session, without reporting an error. That
  /// counts as a failed delivery only for each consumer's oldest unsettled message.
  void set_closed_in_order() { closed_in_order_ = true; }
  bool closed_in_order() const { return closed_in_order_; }
  bool ended() const { return ended_; }
  /// Returns true if the session has ended with close(), and not with drop().
  bool was_closed() const { return notify_client_; }
  const Status& end_reason() const { return end_reason_; }
  /// Sends a frame, such as the final confirms, although the session has ended. Does nothing after
  /// drop().
  void send_before_close(v1::RouterFrame& frame);
  /// Sends the Close frame. Does nothing after drop().
  void send_close();

 private:
  struct Sample {
    TimePoint at;
    std::uint64_t messages = 0;
  };

  void end(Status reason, bool notify);
  void check_sent(bool sent);
  /// Returns `bodies`, which count in both accounts for as long as the output refers to them.
  SharedBytes charge(const SharedBytes& bodies);

  Identity identity_;
  Principal principal_;
  std::shared_ptr<const v1::Fence> fence_;
  bool provisional_login_ = false;
  bool status_only_ = false;
  bool user_deleted_ = false;
  std::uint32_t user_creations_ = 0;
  std::optional<Revocation> revocation_;
  std::shared_ptr<PublishLedger> ledger_;
  const std::unique_ptr<SessionOutput> output_;
  const LoopTime& time_;
  EndedList& ended_list_;
  MemoryAccount& shared_bodies_;
  std::unique_ptr<MemoryAccount> own_bodies_;    // null until the first large body
  std::unique_ptr<MemoryAccount> reply_bodies_;  // null until the first in a reply
  std::function<void()> on_wake_;
  ReplyQueue reply_queue_;
  Reads audited_reads_;
  bool open_ = false;
  TimePoint opened_at_{};
  std::int64_t opened_ms_ = 0;
  std::uint64_t delivered_ = 0;
  Sample older_sample_;
  Sample newer_sample_;
  TimePoint consumed_at_{};
  Blockage blockage_;
  bool has_left_ = false;
  bool owns_queues_ = true;
  bool logged_ = false;
  bool ended_ = false;
  bool interrupted_ = false;
  bool awaits_claims_ = false;
  TimePoint leaving_until_{};
  bool closed_in_order_ = false;
  bool notify_client_ = false;
  Status end_reason_;
};

}  // namespace segue::router
