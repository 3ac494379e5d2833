#include "router/protocols/amqp/channel.h"

#include <fmt/format.h>

#include <tuple>
#include <utility>

#include "router/protocols/amqp/errors.h"
#include "router/publish/extra_keys.h"
#include "router/rabbitmq/properties.h"
#include "router/rabbitmq/strings.h"

namespace segue::router::amqp {

namespace {

const char* describe_frame(Frame::Type type) {
  return type == Frame::Type::kMethod   ? "a method"
         : type == Frame::Type::kHeader ? "a content header"
         : type == Frame::Type::kBody   ? "a content body"
                                        : "a heartbeat";
}

}  // namespace

// ---- assembling commands

void Channel::on_frame(const Frame& frame) {
  if (frame.type != expects_) {
    return context_.fail(
        Status(kUnexpectedFrame,
               fmt::format("expected {} on channel {}, but got {}", describe_frame(expects_),
                           number_, describe_frame(frame.type))));
  }
  if (frame.type == Frame::Type::kMethod) return on_method(frame.payload);
  if (frame.type == Frame::Type::kHeader) return on_header(frame.payload);
  on_body(frame.payload);
}

void Channel::on_method(std::string_view payload) {
  if (MethodId(Reader(payload).number(4)) != MethodId::kBasicPublish) return submit(payload, {});
  incoming_.method = payload;
  expects_ = Frame::Type::kHeader;
}

void Channel::on_header(std::string_view payload) {
  Reader reader(payload);
  const std::uint64_t class_id = reader.number(2);
  reader.number(2);
  missing_bytes_ = incoming_.body_size = reader.number(8);
  if (!reader.ok())
    return context_.fail(Status(Code::kFrameError, "a content header is too short"));
  if (class_id != kBasicClass) {
    return context_.fail(
        Status(kUnexpectedFrame,
               fmt::format("expected a content header of class {}, but got class {}", kBasicClass,
                           class_id)),
        MethodId::kBasicPublish);
  }
  incoming_.properties = reader.rest();
  keeps_body_ = missing_bytes_ <= context_.services.config.limits.max_message_bytes;
  expects_ = missing_bytes_ == 0 ? Frame::Type::kMethod : Frame::Type::kBody;
  if (missing_bytes_ == 0 || !keeps_body_) {
    return submit(incoming_.method, {incoming_.properties, {}, incoming_.body_size});
  }
  incoming_body_.announce(missing_bytes_);
  if (missing_bytes_ > BodyAdmission::kMinBytes) announce_body();
}

void Channel::announce_body() {
  if (missing_bytes_ <= context_.socket.input().unread().size() || !open_ ||
      open_->publisher().mode() != Publisher::Mode::kPlain)
    return;
  // The errors of an invalid message are reported once it is complete.
  const Result<Method> method = Method::parse(incoming_.method);
  v1::MessageHeader header;
  if (!method || !rabbitmq::read_properties(incoming_.properties, *header.mutable_properties()) ||
      !read_extra_keys(header))
    return;
  header.mutable_exchange()->assign(method->bytes("exchange"));
  header.mutable_routing_key()->assign(method->bytes("routing-key"));
  context_.admission.announce(std::move(header), missing_bytes_);
}

void Channel::on_body(std::string_view payload) {
  if (payload.size() > missing_bytes_) {
    return context_.fail(Status(Code::kFrameError, "a body is longer than its content header says"),
                         MethodId::kBasicPublish);
  }
  missing_bytes_ -= payload.size();
  if (missing_bytes_ == 0) {
    expects_ = Frame::Type::kMethod;
    context_.admission.finish();
  }
  if (!keeps_body_) return;
  if (payload.size() == incoming_.body_size) {
    incoming_body_.announce(0);
    return submit(incoming_.method, {incoming_.properties, payload, incoming_.body_size});
  }
  incoming_body_.append(payload, incoming_.body_size);
  if (missing_bytes_ > 0) return;
  const SharedBytes body = SharedBytes::from(incoming_body_.take());
  submit(incoming_.method, {incoming_.properties, body, incoming_.body_size});
}

// ---- running commands

void Channel::submit(std::string_view payload, const Content& content) {
  const Result<Method> method = Method::parse(payload);
  if (!method) return context_.fail(method.status());
  // The frequent methods never wait, so they need no copy.
  const bool frequent =
      method->id() == MethodId::kBasicPublish || method->id() == MethodId::kBasicAck;
  if (frequent && commands_.empty() && !failure_ && execute(*method, content) == Step::kDone)
    return;
  const Command& queued =
      commands_.emplace_back(Command{std::string(payload), std::string(content.properties),
                                     content.body.keep(), content.body_size});
  context_.queued_bytes += queued.memory_bytes();
  if (commands_.size() == 1) run();
}

void Channel::run() {
  if (open_) open_->publisher().flush_confirms();
  // A consumer that is being started must be registered even after a failure, to be cancelled.
  const auto may_run = [&] { return !context_.failure || (open_ && open_->is_mid_request()); };
  while (may_run() && continue_closing() == Step::kDone && !commands_.empty()) {
    if (context_.must_yield()) {
      context_.runnable.insert(number_);
      break;
    }
    const Command& command = commands_.front();
    const Content content{command.properties, command.body, command.body_size};
    if (execute(Method::parse(command.method).value(), content) == Step::kRetryLater) break;
    context_.queued_bytes -= command.memory_bytes();
    commands_.pop_front();
  }
  if (!open_) return;
  // A request that has just failed for now no longer delays the channel's error.
  if (failure_ && !context_.failure && !open_->is_mid_request() &&
      !open_->has_unanswered_publishes())
    context_.runnable.insert(number_);
}

Step Channel::execute(const Method& method, const Content& content) {
  if (class_of(method.id()) == kConnectionClass) {
    fail(Status(Code::kChannelError, fmt::format("{} is valid only on channel 0", method.name())),
         method.id());
    return Step::kDone;
  }
  if (state_ != State::kOpen) {
    execute_unopened(method);
    return Step::kDone;
  }
  if (method.id() == MethodId::kChannelOpen) {
    fail(Status(Code::kChannelError, "second 'channel.open' seen"), method.id());
    return Step::kDone;
  }
  if (method.id() == MethodId::kChannelClose) {
    if (open_->tear_down(!reports_error(method)) == Step::kRetryLater) return Step::kRetryLater;
    open_.reset();
    state_ = State::kClosed;
    context_.output.method(number_, MethodId::kChannelCloseOk);
    return Step::kDone;
  }
  const Result<Step> step = open_->execute(method, content);
  if (step) return *step;
  fail(step.status(), method.id());
  return Step::kDone;
}

void Channel::execute_unopened(const Method& method) {
  if (method.id() == MethodId::kChannelCloseOk) {
    // This also arrives on a closed channel if both sides have closed it at the same time.
    state_ = State::kClosed;
  } else if (state_ == State::kClosing) {
    if (method.id() != MethodId::kChannelClose) return;
    context_.output.method(number_, MethodId::kChannelCloseOk);
    state_ = State::kClosed;
  } else if (method.id() == MethodId::kChannelOpen) {
    if (const Status opened = start(); !opened) fail(opened, method.id());
  } else {
    fail(Status(Code::kChannelError, "expected 'channel.open'"), method.id());
  }
}

Status Channel::start() {
  const Session* const session = context_.link.session();
  // Without a session, the connection is about to close.
  Result<std::shared_ptr<const void>> token = std::shared_ptr<const void>();
  if (session != nullptr) token = context_.services.core.open_channel(*session);
  if (!token) return token.status();
  open_ = std::make_unique<OpenChannel>(context_, number_, *token);
  state_ = State::kOpen;
  context_.output.method(number_, MethodId::kChannelOpenOk, {""});
  return {};
}

// ---- closing

void Channel::fail(const Status& error, MethodId cause) {
  if (!is_channel_error(error.code())) return context_.fail(error, cause);
  if (state_ == State::kOpen && !failure_) {
    failure_ = Failure{error, cause};
    open_->withdraw_request();
  }
  context_.runnable.insert(number_);
}

void Channel::stop_consuming(bool input_ended) {
  if (!open_) return;
  const bool commands_ended = context_.failure || (input_ended && commands_.empty());
  // The connection calls this again in each turn, and does not wait for the result.
  std::ignore = commands_ended ? open_->tear_down(context_.closes_in_order && !failure_ &&
                                                  state_ == State::kOpen)
                               : open_->consumers().cancel_all();
}

Step Channel::continue_closing() {
  if (failure_) {
    if (open_->is_mid_request()) return Step::kDone;
    // The client learns the outcome of its earlier publishes first.
    if (open_->has_unanswered_publishes()) return Step::kRetryLater;
    open_->publisher().flush_confirms();
    context_.output.close(number_, failure_->error, failure_->cause);
    context_.services.log.info("amqp_channel_closed", {{"session", context_.link.id()},
                                                       {"channel", number_},
                                                       {"reason", reply_text(failure_->error)}});
    failure_.reset();
    state_ = State::kClosing;
    open_->consumers().mute();
  }
  if (state_ != State::kClosing || !open_) return Step::kDone;
  if (open_->tear_down(/*in_order=*/false) == Step::kRetryLater) return Step::kRetryLater;
  open_.reset();
  return Step::kDone;
}

std::uint64_t Channel::memory_bytes() const {
  return sizeof *this + incoming_.memory_bytes() + incoming_body_.memory_bytes() +
         (open_ ? open_->memory_bytes() : 0);
}

}  // namespace segue::router::amqp
