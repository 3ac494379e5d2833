#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "common/base/bytes.h"
#include "router/base/errors.h"
#include "router/base/ids.h"
#include "segue/v1/catalog.pb.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// A copyable handle to a pending client request. Exactly one reply must be sent, through any copy.
/// The reply is dropped if the session has closed.
class RequestContext {
 public:
  /// Sets `reply.request_id` and sends the reply, followed by a body frame unless `body` is null.
  using SendReply = std::function<void(v1::Reply& reply, const SharedBytes* body)>;

  /// `provisional_login` is true if the client was admitted without authentication while the
  /// router's catalog may have been outdated. The router skips authentication when its catalog
  /// lists no users.
  RequestContext(SessionId session, std::string vhost, bool provisional_login,
                 std::shared_ptr<const v1::Fence> fence, SendReply send_reply)
      : session_(session),
        vhost_(std::move(vhost)),
        provisional_login_(provisional_login),
        fence_(std::move(fence)),
        send_reply_(std::move(send_reply)) {}

  SessionId session() const { return session_; }
  const std::string& vhost() const { return vhost_; }
  bool provisional_login() const { return provisional_login_; }
  /// See Session::fence().
  const v1::Fence* fence() const { return fence_.get(); }

  /// Returns a copy whose reply goes to `send_reply` instead.
  RequestContext with_reply(SendReply send_reply) const {
    return {session_, vhost_, provisional_login_, fence_, std::move(send_reply)};
  }

  void reply(v1::Reply reply, const SharedBytes* body = nullptr) const { send_reply_(reply, body); }
  void done() const { reply({}); }
  void fail(const v1::Error& error) const {
    v1::Reply failed;
    *failed.mutable_error() = error;
    reply(std::move(failed));
  }
  /// See make_error().
  void fail(const Status& error, std::string_view entity) const { fail(make_error(error, entity)); }
  void fail(Code code, std::string_view entity, std::string text) const {
    fail(make_error(code, entity, std::move(text)));
  }

 private:
  SessionId session_;
  std::string vhost_;
  bool provisional_login_;
  std::shared_ptr<const v1::Fence> fence_;
  SendReply send_reply_;
};

}  // namespace segue::router
