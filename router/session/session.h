#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/loop_time.h"
#include "common/base/status.h"
#include "common/net/link.h"
#include "router/base/ids.h"
#include "router/session/client_output.h"
#include "router/session/publish_ledger.h"
#include "segue/v1/client.pb.h"
#include "segue/v1/raw.pb.h"

namespace segue::router {

/// One client's session: its identity, connection state and publish flow control. close() and a
/// failed send only mark the session as ended. ClientServer destroys it later, when no caller still
/// uses it. Not thread-safe.
class Session {
 public:
  struct Identity {
    SessionId id;
    std::string peer;  // id of the client's connection
    std::string client_name;
    std::string vhost;
    /// The id for deduplicating resent publishes, as sent in the client's Hello. After login it is
    /// prefixed with the user name, if any.
    std::string producer_id;
    std::string address = {};  // the client's IP address, or "local"
  };
  /// Collects the ended sessions that await destruction. Must outlive the session.
  using EndedList = std::vector<SessionId>;

  Session(Identity identity, const Link& link, PublishLedger::Options ledger, ClientOutput& output,
          const LoopTime& time, EndedList& ended);

  const Identity& identity() const { return identity_; }
  SessionId id() const { return identity_.id; }
  Link& link() { return link_; }
  /// Sets whether frames tell the client that a slow link to a node may delay its replies.
  void set_nodes_congested(bool congested) { nodes_congested_ = congested; }
  const std::shared_ptr<PublishLedger>& ledger() const { return ledger_; }

  /// Sets the producer identity. `session` is a counter that increases each time the producer
  /// reconnects, even to a different router.
  void set_producer(std::string id, std::uint64_t session) {
    identity_.producer_id = std::move(id);
    ledger_->set_producer(identity_.producer_id, session);
  }

  /// Returns the logged-in user, or "" if the cluster had no users when the session opened.
  const std::string& user() const { return user_; }
  /// Sets the user. `provisional` means that the router skipped authentication because its catalog
  /// listed no users. That catalog may have been outdated (see CatalogView::complete()).
  void set_user(std::string user, bool provisional) {
    user_ = std::move(user);
    provisional_login_ = provisional;
  }
  bool provisional_login() const { return provisional_login_; }
  /// Returns true if the user was deleted after the login.
  bool user_deleted() const { return user_deleted_; }
  void set_user_deleted() { user_deleted_ = true; }
  /// Set when the user loses access. The session closes once its pending requests complete, or at
  /// `deadline` at the latest.
  struct Revocation {
    Status reason;
    TimePoint deadline;
  };
  std::optional<Revocation>& revocation() { return revocation_; }

  /// Returns true once HelloOk has been sent.
  bool open() const { return open_; }
  void set_open() {
    open_ = true;
    opened_at_ = time_.now;
  }
  /// The exclusive queue that backs the pseudo-queue amq.reply-to for this session.
  struct ReplyQueue {
    std::string name;  // empty until the queue is declared
    bool declaring = false;
  };
  ReplyQueue& reply_queue() { return reply_queue_; }

  Duration open_for() const { return time_.now - opened_at_; }
  /// Returns true if this session's `session_opened` event has been written to the router's log.
  bool logged() const { return logged_; }
  void set_logged() { logged_ = true; }

  /// Sends `frame` to the client. First stamps it with the connection's id and the next frame
  /// number. Does nothing once the session has ended.
  void send(v1::RouterFrame& frame) { send(frame, {}, false); }
  void send(v1::RouterFrame& frame, const std::vector<SharedBytes>& bodies, bool with_bodies);
  void send(v1::RawDeliverFrame& frame, const SharedBytes& bodies);

  /// Marks the session as ended. The client will receive a Close frame.
  void close(Code code, std::string text);
  /// Marks the session as ended without notifying the client, which has disconnected or opened a
  /// new session.
  void drop(Status reason);
  /// Records that the broker caused the end of the session, for example by a restart. The end then
  /// counts neither as a failed delivery nor as a consumer leaving an auto-delete queue.
  void set_interrupted() { interrupted_ = true; }
  bool interrupted() const { return interrupted_; }
  bool ended() const { return ended_; }
  const Status& end_reason() const { return end_reason_; }
  /// Sends a frame, such as the final confirms, although the session has ended. Does nothing after
  /// drop().
  void send_before_close(v1::RouterFrame& frame);
  /// Sends the Close frame. Does nothing after drop().
  void send_close();

 private:
  void end(Status reason, bool notify);
  template <typename Frame>
  void transmit(Frame& frame, const std::vector<SharedBytes>& bodies, bool with_bodies,
                ZmqSocket::Bound bound);

  Identity identity_;
  std::string user_;
  bool provisional_login_ = false;
  bool user_deleted_ = false;
  std::optional<Revocation> revocation_;
  Link link_;
  bool nodes_congested_ = false;
  std::shared_ptr<PublishLedger> ledger_;
  ClientOutput& output_;
  const LoopTime& time_;
  EndedList& ended_list_;
  ReplyQueue reply_queue_;
  bool open_ = false;
  TimePoint opened_at_{};
  bool logged_ = false;
  bool ended_ = false;
  bool interrupted_ = false;
  bool notify_client_ = false;
  Status end_reason_;
};

}  // namespace segue::router
