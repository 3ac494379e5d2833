#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/status.h"
#include "common/net/link.h"
#include "router/base/ids.h"
#include "common/base/loop_time.h"
#include "router/session/client_output.h"
#include "router/session/publish_ledger.h"
#include "segue/v1/client.pb.h"
#include "segue/v1/raw.pb.h"

namespace segue::router {

/// One client's session: who it is, its end of the link, its publishing books. A session that is to
/// end is only marked (close(), or a send that fails); the client server takes it down when nothing
/// else is on the stack. One thread.
class Session {
 public:
  struct Identity {
    SessionId id;
    std::string peer;  // routing id of the client's socket
    std::string client_name;
    std::string vhost;
    /// As the client gave it, until SessionTable::name_producer().
    std::string producer_id;
  };
  /// Where marked sessions are listed; outlives the session.
  using EndedList = std::vector<SessionId>;

  Session(Identity identity, const Link& link, PublishLedger::Options ledger, ClientOutput& output,
          const LoopTime& turn, EndedList& ended);

  const Identity& identity() const { return identity_; }
  SessionId id() const { return identity_.id; }
  Link& link() { return link_; }
  const std::shared_ptr<PublishLedger>& ledger() const { return ledger_; }

  /// `session` goes up with each session of a producer, over all routers.
  void set_producer(std::string id, std::uint64_t session) {
    identity_.producer_id = std::move(id);
    ledger_->set_producer(identity_.producer_id, session);
  }

  /// Who logged in; empty: nobody, as the cluster had no users when the session began.
  const std::string& user() const { return user_; }
  /// `unsure`: nobody, as far as this router knows the catalog; there may be users all the same.
  void set_user(std::string user, bool unsure) {
    user_ = std::move(user);
    user_unsure_ = unsure;
  }
  bool user_unsure() const { return user_unsure_; }
  /// The user may not be here any more: the session ends when its requests are answered, and by
  /// `deadline` in any case.
  struct Leaving {
    Status reason;
    TimePoint deadline;
  };
  std::optional<Leaving>& leaving() { return leaving_; }

  /// HelloOk was sent.
  bool open() const { return open_; }
  void set_open() {
    open_ = true;
    opened_at_ = turn_.now;
  }
  /// Where replies go that the session asks for with the pseudo queue's name (reply_to.h).
  struct ReplyQueue {
    std::string name;  // empty: it has none
    bool being_made = false;
  };
  ReplyQueue& reply_queue() { return reply_queue_; }

  Duration open_for() const { return turn_.now - opened_at_; }
  /// Its beginning stands in the log; its end will too.
  bool logged() const { return logged_; }
  void set_logged() { logged_ = true; }

  /// Stamps and sends a frame; the link header is filled in. Does nothing once the session has
  /// ended.
  void send(v1::RouterFrame& frame) { send(frame, {}, false); }
  void send(v1::RouterFrame& frame, const std::vector<SharedBytes>& bodies, bool with_bodies);
  void send(v1::RawDeliverFrame& frame, const SharedBytes& bodies);

  /// Marks the session's end; the client is told with Close.
  void close(Code code, std::string text);
  /// Marks the session's end without a word: the client has gone, or a new session took its place.
  void drop(Status reason);
  bool ended() const { return ended_; }
  const Status& end_reason() const { return end_reason_; }
  /// For the client server when it takes the session down, if the client is to be told at all: a
  /// frame before the last, and the last, a Close.
  void send_before_close(v1::RouterFrame& frame);
  void send_close();

 private:
  void end(Status reason, bool tell);
  template <typename Frame>
  void transmit(Frame& frame, const std::vector<SharedBytes>& bodies, bool with_bodies,
                ZmqSocket::Bound bound);

  Identity identity_;
  std::string user_;
  bool user_unsure_ = false;
  std::optional<Leaving> leaving_;
  Link link_;
  std::shared_ptr<PublishLedger> ledger_;
  ClientOutput& output_;
  const LoopTime& turn_;
  EndedList& ended_list_;
  ReplyQueue reply_queue_;
  bool open_ = false;
  TimePoint opened_at_{};
  bool logged_ = false;
  bool ended_ = false;
  bool tell_client_ = false;
  Status end_reason_;
};

}  // namespace segue::router
