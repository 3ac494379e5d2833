#include "router/api/api_session.h"

#include <condition_variable>
#include <deque>
#include <mutex>
#include <utility>

#include "router/base/errors.h"
#include "router/core/session_core.h"

namespace segue::router::api {

/// Carries frames from the event loop to the worker thread. The worker waits for the results of one
/// operation before it starts the next, which bounds the frames.
struct ApiSession::Channel {
  void push(Frame frame) {
    const std::lock_guard lock(mutex);
    frames.push_back(std::move(frame));
    changed.notify_one();
  }

  std::mutex mutex;  // protects frames and end
  std::condition_variable changed;
  std::deque<Frame> frames;
  std::optional<Status> end;
};

class ApiSession::Output final : public SessionOutput {
 public:
  Output(const SessionCore& core, PostToRouter post, Opened opened)
      : core_(core), post_(std::move(post)), opened_(std::move(opened)) {}

  /// Ends the session if `abandoned` is signalled before the session opens.
  void cancel_login_on(const std::stop_token& abandoned, SessionId id) {
    cancellation_.emplace(abandoned, [post = post_, id] {
      post([id](SessionCore& core) {
        Session* const session = core.find(id);
        if (session == nullptr || session->open()) return;
        session->drop(Status(Code::kConnectionForced, "the connection ended during the login"));
      });
    });
  }

  void on_opened(const Session& session) override {
    std::exchange(opened_, nullptr)(
        std::shared_ptr<ApiSession>(new ApiSession(core_, session, post_, channel_)));
  }
  bool send(v1::RouterFrame& frame, const std::vector<SharedBytes>* body) override {
    Frame copy{std::move(frame), {}};
    if (body != nullptr) {
      for (const SharedBytes& part : *body) copy.bodies += part.view();
    }
    channel_->push(std::move(copy));
    return true;
  }
  bool deliver(v1::RawDeliverFrame&, const SharedBytes&) override { return false; }
  void on_closed(const Session& session, bool) override {
    if (opened_) return opened_(session.end_reason());
    const std::lock_guard lock(channel_->mutex);
    channel_->end = session.end_reason();
    channel_->changed.notify_one();
  }

 private:
  const SessionCore& core_;
  const PostToRouter post_;
  Opened opened_;
  std::optional<std::stop_callback<std::function<void()>>> cancellation_;
  const std::shared_ptr<Channel> channel_ = std::make_shared<Channel>();
};

Status status_of(const v1::Error& error) {
  if (error.code() == 0) return {};
  return {code_from_number(error.code()), error.text(),
          std::make_shared<v1::ErrorCause>(error.cause())};
}

void ApiSession::open(SessionCore& core, PostToRouter post, Credentials credentials,
                      const std::stop_token& abandoned, Opened opened) {
  if (const Status accepting = core.check_accepting(); !accepting) return opened(accepting);
  Session::Identity identity;
  identity.protocol = "http";
  identity.client_name = "management API";
  identity.address = credentials.address;
  identity.management = true;
  auto owned = std::make_unique<Output>(core, std::move(post), std::move(opened));
  Output& output = *owned;
  Session& session = core.create(std::move(identity), false, std::move(owned));
  output.cancel_login_on(abandoned, session.id());
  core.log_in(session, std::move(credentials), {});
}

ApiSession::ApiSession(const SessionCore& core, const Session& session, PostToRouter post,
                       std::shared_ptr<Channel> channel)
    : id_(session.id()),
      user_key_(session.principal().key()),
      has_token_(session.principal().token != nullptr),
      router_has_room_(core.has_room()),
      post_(std::move(post)),
      channel_(std::move(channel)) {
  const v1::UserDefinition* const account = core.account_of(session);
  account_.set_name(session.user());
  account_.set_administrator(account == nullptr ? session.user().empty()
                                                : account->administrator());
  if (account != nullptr) *account_.mutable_tags() = account->tags();
}

ApiSession::~ApiSession() {
  post([](SessionCore&, Session& session) {
    // Messages that a failed request leaves unsettled must not approach their delivery limit.
    session.set_interrupted();
    session.drop(Status(Code::kOk, "request complete"));
  });
}

void ApiSession::post(std::function<void(SessionCore&, Session&)> task) {
  post_([id = id_, run = std::move(task)](SessionCore& core) {
    Session* const session = core.find(id);
    if (session != nullptr && !session->ended()) run(core, *session);
  });
}

// No timeout is needed: the core answers every operation, or closes the session.
Result<ApiSession::Frame> ApiSession::next(v1::RouterFrame::BodyCase type) {
  std::unique_lock lock(channel_->mutex);
  while (true) {
    channel_->changed.wait(lock, [&] { return !channel_->frames.empty() || channel_->end; });
    if (channel_->frames.empty()) return *channel_->end;
    Frame first = std::move(channel_->frames.front());
    channel_->frames.pop_front();
    if (first.frame.body_case() == type) return first;
  }
}

Status ApiSession::enter(const std::string& vhost) {
  if (vhost == vhost_) return {};
  post([vhost](SessionCore& core, Session& session) {
    const Status status = core.switch_vhost(session, vhost);
    v1::RouterFrame frame;
    *frame.mutable_reply()->mutable_error() = status ? v1::Error() : make_error(status, vhost);
    session.send(frame);
  });
  SEGUE_ASSIGN_OR_RETURN(answer, next(v1::RouterFrame::kReply));
  SEGUE_RETURN_IF_ERROR(status_of(answer.frame.reply().error()));
  vhost_ = vhost;
  return {};
}

Result<std::vector<std::string>> ApiSession::rights(const std::string& vhost,
                                                    const std::string& object) {
  const auto rights = std::make_shared<std::vector<std::string>>();
  post([rights, vhost, object](SessionCore& core, Session& session) {
    *rights = core.rights_of(session).list(vhost, object);
    v1::RouterFrame done;
    done.mutable_reply();
    session.send(done);
  });
  SEGUE_RETURN_IF_ERROR(next(v1::RouterFrame::kReply).status());
  return std::move(*rights);
}

void ApiSession::audit_read(std::string_view action) {
  post(
      [action](SessionCore& core, Session& session) { core.audit().on_read(session, action, ""); });
}

Result<v1::Reply> ApiSession::request(const v1::Request& request, std::string* bodies) {
  post([sent = request](SessionCore& core, Session& session) mutable {
    core.request(session, sent);
  });
  SEGUE_ASSIGN_OR_RETURN(answer, next(v1::RouterFrame::kReply));
  SEGUE_RETURN_IF_ERROR(status_of(answer.frame.reply().error()));
  const auto& missing = answer.frame.reply().missing_routers();
  missing_routers_.insert(missing.begin(), missing.end());
  if (bodies != nullptr) *bodies = std::move(answer.bodies);
  return std::move(*answer.frame.mutable_reply());
}

Result<std::vector<v1::Reply>> ApiSession::request_all(std::vector<v1::Request> requests) {
  std::vector<v1::Reply> replies(requests.size());
  for (std::size_t i = 0; i < requests.size(); ++i) requests[i].set_request_id(i);
  post([all = std::move(requests)](SessionCore& core, Session& session) mutable {
    for (v1::Request& one : all) core.request(session, one);
  });
  for (std::size_t i = 0; i < replies.size(); ++i) {
    SEGUE_ASSIGN_OR_RETURN(answer, next(v1::RouterFrame::kReply));
    v1::Reply& reply = *answer.frame.mutable_reply();
    replies.at(reply.request_id()).Swap(&reply);
  }
  return replies;
}

Result<std::vector<Status>> ApiSession::publish(const std::vector<const Message*>& messages) {
  std::vector<Status> outcomes(messages.size());
  if (messages.empty()) return outcomes;
  v1::MessageBatch batch;
  std::string bodies;
  for (const Message* message : messages) {
    batch.add_header_index(static_cast<std::uint32_t>(batch.headers_size()));
    *batch.add_headers() = message->header;
    batch.add_sizes(static_cast<std::uint32_t>(message->body.size()));
    bodies += message->body;
  }
  const std::uint64_t first = std::exchange(next_seq_, next_seq_ + messages.size());
  v1::RawPublish raw;
  raw.set_first_seq(first);
  raw.set_settled_below(first);
  raw.set_batch(batch.SerializeAsString());
  post([raw, shared = SharedBytes::from(std::move(bodies))](
           SessionCore& core, Session& session) mutable { core.publish(session, raw, shared); });
  const auto record = [&](const v1::Range& range, const Status& outcome) {
    for (auto seq = range.first(); seq <= range.last(); ++seq) outcomes.at(seq - first) = outcome;
    return range.last() - range.first() + 1;
  };
  for (std::size_t answered = 0; answered < messages.size();) {
    SEGUE_ASSIGN_OR_RETURN(answer, next(v1::RouterFrame::kConfirm));
    const v1::Confirm& confirm = answer.frame.confirm();
    for (const v1::Range& range : confirm.confirmed()) answered += record(range, {});
    for (const v1::Range& range : confirm.unroutable()) {
      record(range, Status(Code::kNoRoute, "the message matches no queue"));
    }
    for (const v1::Rejected& rejected : confirm.rejected()) {
      answered += record(rejected.seqs(), status_of(rejected.error()));
    }
  }
  return outcomes;
}

Result<std::optional<ApiSession::Delivery>> ApiSession::get(const std::string& queue) {
  v1::Request fetch;
  fetch.mutable_get()->set_queue(queue);
  Delivery delivery;
  SEGUE_ASSIGN_OR_RETURN(reply, request(fetch, &delivery.message.body));
  const v1::GetOk& got = reply.get_ok();
  if (!got.found()) return std::optional<Delivery>();
  const v1::MessageBatch& batch = got.batch().messages();
  const std::uint32_t header = batch.header_index().empty() ? 0 : batch.header_index(0);
  delivery.message.header = batch.headers().at(static_cast<int>(header));
  delivery.tag = got.tag();
  delivery.redelivered = !got.batch().redelivered().empty() && got.batch().redelivered(0);
  delivery.remaining = got.remaining();
  return std::optional(std::move(delivery));
}

Status ApiSession::settle(const std::vector<std::uint64_t>& tags, v1::Outcome outcome) {
  if (tags.empty()) return {};
  v1::Settle settlement;
  settlement.set_confirm_id(1);
  v1::Range* range = nullptr;
  for (const std::uint64_t tag : tags) {
    if (range == nullptr || range->last() + 1 != tag) {
      v1::SettledTags& settled = *settlement.add_settled();
      settled.set_outcome(outcome);
      range = settled.mutable_tags();
      range->set_first(tag);
    }
    range->set_last(tag);
  }
  post([settlement](SessionCore& core, Session& session) { core.settle(session, settlement); });
  SEGUE_ASSIGN_OR_RETURN(answer, next(v1::RouterFrame::kSettleOk));
  return status_of(answer.frame.settle_ok().error());
}

}  // namespace segue::router::api
