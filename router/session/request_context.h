#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "router/base/ids.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// A copyable handle to a pending client request. Exactly one reply must be sent, through any copy.
/// The reply is dropped if the session has closed.
class RequestContext {
 public:
  /// Sets `reply.request_id` and sends the reply, followed by a body frame if `with_bodies` is
  /// true.
  using SendReply =
      std::function<void(v1::Reply& reply, const SharedBytes& body, bool with_bodies)>;

  /// `provisional_login` is true if the client was admitted without authentication while the
  /// router's catalog may have been outdated. The router skips authentication when its catalog
  /// lists no users.
  RequestContext(SessionId session, std::string vhost, bool provisional_login, SendReply send_reply)
      : session_(session),
        vhost_(std::move(vhost)),
        provisional_login_(provisional_login),
        send_reply_(std::move(send_reply)) {}

  SessionId session() const { return session_; }
  const std::string& vhost() const { return vhost_; }
  bool provisional_login() const { return provisional_login_; }

  void reply(v1::Reply reply) const { send_reply_(reply, {}, false); }
  void reply_with_body(v1::Reply reply, const SharedBytes& body) const {
    send_reply_(reply, body, true);
  }
  void done() const { reply({}); }
  void fail(const v1::Error& error) const {
    v1::Reply failed;
    *failed.mutable_error() = error;
    reply(std::move(failed));
  }

 private:
  SessionId session_;
  std::string vhost_;
  bool provisional_login_;
  SendReply send_reply_;
};

}  // namespace segue::router
