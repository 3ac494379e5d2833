#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/catalog/user_tags.h"
#include "common/proto_helpers/listing.h"
#include "router/base/errors.h"
#include "router/base/ids.h"
#include "router/login/credentials.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

class Session;
class SessionCore;

namespace api {

/// Runs a task on the router's event loop. Thread-safe.
using PostToRouter = std::function<void(std::function<void(SessionCore&)>)>;

struct Message {
  v1::MessageHeader header;
  std::string body;
};

/// The management session of one HTTP request, as seen from a worker thread. Each function passes
/// its work to the session core and blocks until the result arrives, so the API can do only what a
/// client could. The destructor closes the session, which requeues unsettled messages.
class ApiSession final : public RequestSender {
 public:
  using Opened = std::function<void(Result<std::shared_ptr<ApiSession>>)>;
  /// A message returned by get().
  struct Delivery {
    Message message;
    std::uint64_t tag = 0;
    bool redelivered = false;
    std::uint64_t remaining = 0;  // ready messages after this one
  };

  /// Logs in, and then calls `opened` once. Both happen on the event loop thread. The login fails
  /// early if `abandoned` is signalled.
  static void open(SessionCore& core, PostToRouter post, Credentials credentials,
                   const std::stop_token& abandoned, Opened opened);
  ~ApiSession() override;

  /// Returns the user's name, or "" if the cluster has no users.
  const std::string& user() const { return account_.name(); }
  /// Returns Principal::key(), which tells a token from the local user of the same name.
  const std::string& user_key() const { return user_key_; }
  /// Returns the user's name and roles at the login. In a cluster without users, everyone is an
  /// administrator.
  const v1::UserDefinition& account() const { return account_; }
  bool has_token() const { return has_token_; }
  /// Returns true if the router could have accepted another client at the login.
  bool router_has_room() const { return router_has_room_; }
  const std::string& vhost() const { return vhost_; }
  /// Returns the routers whose part was missing from any reply to request().
  const std::set<std::string>& missing_routers() const { return missing_routers_; }
  /// Selects the virtual host of the following operations. "" selects none.
  Status enter(const std::string& vhost);

  /// See Rights::list().
  Result<std::vector<std::string>> rights(const std::string& vhost, const std::string& object);
  /// Writes a read to the audit log. `action` must be a constant.
  void audit_read(std::string_view action);

  Result<v1::Reply> request(const v1::Request& sent) override { return request(sent, nullptr); }
  /// Also stores the reply's message bodies in `bodies`, unless it is null.
  Result<v1::Reply> request(const v1::Request& request, std::string* bodies);
  /// Sends the requests together, and returns their replies in the same order, including failures.
  Result<std::vector<v1::Reply>> request_all(std::vector<v1::Request> requests);
  /// Publishes one batch. Returns each message's outcome: OK once it is confirmed, NO_ROUTE if it
  /// matched no queue, or the reason for its rejection.
  Result<std::vector<Status>> publish(const std::vector<const Message*>& messages);
  /// Takes the next ready message without acknowledging it, or returns nullopt if there is none.
  Result<std::optional<Delivery>> get(const std::string& queue);
  /// Settles messages from get(), and waits until that is durable.
  Status settle(const std::vector<std::uint64_t>& tags, v1::Outcome outcome);

 private:
  struct Channel;
  class Output;
  struct Frame {
    v1::RouterFrame frame;
    std::string bodies;
  };

  ApiSession(const SessionCore& core, const Session& session, PostToRouter post,
             std::shared_ptr<Channel> channel);
  /// Runs `task` on the event loop, unless the session has ended.
  void post(std::function<void(SessionCore&, Session&)> task);
  /// Waits for a frame of the given type, and skips all others.
  Result<Frame> next(v1::RouterFrame::BodyCase type);

  const SessionId id_;
  v1::UserDefinition account_;
  const std::string user_key_;
  const bool has_token_;
  const bool router_has_room_;
  const PostToRouter post_;
  const std::shared_ptr<Channel> channel_;
  std::string vhost_;
  std::set<std::string> missing_routers_;
  std::uint64_t next_seq_ = 1;
};

/// Converts a protocol error.
Status status_of(const v1::Error& error);

}  // namespace api
}  // namespace segue::router
