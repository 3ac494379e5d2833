#include "client/connection_core.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "client/wire/convert.h"
#include "common/proto_helpers/request_properties.h"
#include "common/text/number_format.h"

namespace segue::client {

namespace {

// Limits how many frames are received before the I/O thread attends to its other work.
constexpr int kMaxFramesPerIteration = 256;

constexpr Duration kDepartureCheckInterval = std::chrono::milliseconds(20);

// The longest heartbeat interval that a router accepts.
constexpr std::chrono::milliseconds kMaxHeartbeat = std::chrono::minutes(10);

ConnectionOptions with_bounded_timeouts(ConnectionOptions options) {
  for (std::chrono::milliseconds* timeout :
       {&options.connect_timeout, &options.attempt_timeout, &options.reconnect_min,
        &options.reconnect_max, &options.request_timeout, &options.full_timeout}) {
    *timeout = bounded_timeout(*timeout);
  }
  options.heartbeat = std::min(options.heartbeat, kMaxHeartbeat);
  return options;
}

std::string producer_id_for(const ConnectionOptions& options, Random& random) {
  if (!options.producer_id.empty()) return options.producer_id;
  std::string id(16, '\0');
  store_le(id.data(), random.next_u64());
  store_le(id.data() + 8, random.next_u64());
  return id;
}

Status check(const ConnectionOptions& options) {
  const auto invalid = [](const char* option, std::string_view text) {
    return Status(Error{ErrorCode::kInvalidArgument, option, fmt::format("{} {}", option, text)});
  };
  using std::chrono::milliseconds;
  if (options.routers.empty()) return invalid("routers", "is empty: specify at least one router");
  for (const std::string& router : options.routers) {
    if (router.starts_with("amqp://") || router.starts_with("amqps://")) {
      // The message omits the URL, which may contain a password.
      return invalid(
          "routers",
          "has an AMQP URL: use HOST:PORT with the router's ZeroMQ port, 5680 by default");
    }
    if (!router.starts_with("tcp://") || std::ranges::count(router, ':') > 1) continue;
    return invalid("routers", fmt::format("has no port in '{0}': try {0}:5680", router));
  }
  if (options.producer_id.size() > 64) {
    return invalid("producer_id",
                   fmt::format("has {} bytes, at most 64 are allowed", options.producer_id.size()));
  }
  if (!options.password_file.empty() && (!options.password.empty() || options.token))
    return invalid("password_file", "cannot be combined with password or token");
  if (options.first_seq == 0) return invalid("first_seq", "must be 1 or more");
  if (options.heartbeat <= milliseconds(0)) return invalid("heartbeat", "must be above 0");
  if (options.attempt_timeout <= milliseconds(0)) {
    return invalid("attempt_timeout", "must be above 0");
  }
  if (options.reconnect_min <= milliseconds(0) || options.reconnect_max < options.reconnect_min) {
    return invalid("reconnect_min", "must be above 0 and not above reconnect_max");
  }
  if (options.max_in_flight_messages == 0) {
    return invalid("max_in_flight_messages", "must be 1 or more");
  }
  if (options.max_batch_messages == 0) return invalid("max_batch_messages", "must be 1 or more");
  v1::Hello hello;
  hello.set_client_name(options.client_name);
  hello.set_vhost(options.vhost);
  hello.set_user(options.user);
  hello.set_password(options.password);
  return check_text(hello);
}

}  // namespace

Error connection_closed() {
  return Error{ErrorCode::kClosed, {}, "the connection is closed"};
}

ConnectionCore::ConnectionCore(ConnectionOptions options, const MakeTransport& make_transport)
    : options_(with_bounded_timeouts(std::move(options))),
      producer_id_(producer_id_for(options_, random_)),
      mailbox_(std::make_shared<IoMailbox>()),
      window_(options_, [mailbox = mailbox_] { mailbox->wake(); }),
      publishes_(window_, options_.first_seq),
      consumers_(requests_, mailbox_, options_.request_timeout),
      calls_(window_, consumers_),
      session_(options_, producer_id_, {publishes_, requests_, consumers_, *this}),
      policy_(options_.routers,
              {options_.reconnect_min, options_.reconnect_max, options_.attempt_timeout,
               options_.shuffle_routers},
              random_),
      transport_(make_transport(thread_->context(), poller_)),
      publisher_(*this),
      admin_(*this),
      admin_timeout_(options_.request_timeout) {
  mailbox_->set_sender([this] { return send_settlements(); });
}

ConnectionCore::~ConnectionCore() {
  stop();
}

Result<Connection> ConnectionCore::open(ConnectionOptions options,
                                        const MakeTransport& make_transport) {
  if (IoThread::is_current()) {
    return Error{ErrorCode::kNotAllowed, {}, "cannot call open() on the I/O thread"};
  }
  if (Status valid = check(options); !valid) return valid.error();
  auto core = share_within_process(new ConnectionCore(std::move(options), make_transport));
  core->thread_->add(core->mailbox_->wakeup().fd(), [raw = core.get()] { return raw->run(); });
  if (Status connected = core->wait_until_ready(); !connected) {
    core->stop();
    return connected.error();
  }
  return Connection(std::move(core));
}

Status ConnectionCore::wait_until_ready() {
  std::unique_lock lock(mutex_);
  state_changed_.wait_for(lock, options_.connect_timeout, [&] {
    return state_ == ConnectionState::kConnected || refusals_ >= options_.routers.size();
  });
  if (state_ == ConnectionState::kConnected) return {};
  Error error{ErrorCode::kDisconnected, options_.routers.front(), "cannot connect to any router"};
  if (router_errors_.empty()) {
    error.text += fmt::format(": no answer within {} ms", options_.connect_timeout.count());
  }
  for (const auto& [router, router_error] : router_errors_) {
    error.text += fmt::format("; {}: {}", router, router_error.to_string());
    if (router_error.reason != ErrorReason::kOther) error.reason = router_error.reason;
  }
  // If only one router was tried and it refused, report its error code instead of DISCONNECTED.
  const bool single_cause = router_errors_.size() == 1 &&
                            (refusals_ >= options_.routers.size() ||
                             router_errors_.begin()->second.code == ErrorCode::kCatalogUnavailable);
  if (single_cause) error.code = router_errors_.begin()->second.code;
  return error;
}

bool ConnectionCore::send_settlements() {
  if (departure_.deadline() || !session_.send_settlements(clock_.now())) return false;
  // Sending can consume the socket's announcement of input, for which the I/O thread is waiting.
  constexpr Duration kIdle = std::chrono::minutes(1);
  return transport_->prepare_wait(kIdle) >= kIdle;
}

// ---- the I/O thread

std::optional<TimePoint> ConnectionCore::run() {
  auto running = mailbox_->lock_connection();
  const std::optional<TimePoint> next = run_locked();
  StopSources stops = consumers_.take_stops();
  running.unlock();
  for (std::stop_source& source : stops) source.request_stop();
  return next;
}

std::optional<TimePoint> ConnectionCore::run_locked() {
  mailbox_->end_sleep();
  poller_.follow_outer();
  poll(clock_.now());
  if (!stopping_) {
    const TimePoint now = clock_.now();
    const TimePoint until = deadline(now);
    if (until <= now || !mailbox_->begin_sleep()) return now;
    return now + transport_->prepare_wait(until - now);
  }
  session_.send_close(/*will_claim=*/false);
  transport_->disconnect();
  mailbox_->close();
  for (const IoMailbox::Command& command : mailbox_->take_commands()) command();
  const Error reason = refusal_.value_or(connection_closed());
  session_.end(reason);
  requests_.fail_all(reason);
  calls_.close(reason);
  consumers_.close(reason);
  window_.close(reason);
  if (refusal_) set_state(ConnectionState::kClosed, refusal_);
  return std::nullopt;
}

void ConnectionCore::poll(TimePoint now) {
  // Receive first, to avoid a needless loop iteration. Frame handlers may request a wake-up of this
  // thread, and take_commands() clears that request.
  consumers_.set_now(now);
  receive(now);
  for (const IoMailbox::Command& command : mailbox_->take_commands()) command();
  congested_.store(session_.congested(now), std::memory_order_relaxed);
  if (!congested_) requests_.expire(now);
  departure_.poll(now);
  calls_.poll(now, /*may_start=*/!departure_.defers_work());
  session_.poll(now);
  if (session_.failure()) {
    lose_session(Error(*session_.failure()), now);
  } else if (departure_.is_complete()) {
    session_.send_close(/*will_claim=*/true);
    lose_session(Error{ErrorCode::kConnectionForced, {}, departure_.reason()}, now);
  }
  if (session_.phase() != Session::Phase::kReady) try_router(now);
}

void ConnectionCore::receive(TimePoint now) {
  if (session_.phase() == Session::Phase::kNone) return;
  // Report a disconnect only after reading the frames that arrived before it, because the last one
  // may be a Close frame with the router's reason.
  const std::string_view broken = transport_->broken();
  WireMessage message;
  for (int i = 0; i < kMaxFramesPerIteration && !session_.failure(); ++i) {
    if (!transport_->receive(message)) {
      if (!broken.empty()) session_.on_broken(broken, transport_->broken_reason());
      return;
    }
    session_.on_message(message, now);
    // The router sends heartbeats while the login waits for its turn. A new attempt would lose it.
    if (session_.phase() == Session::Phase::kHello) attempt_->start = now;
  }
}

void ConnectionCore::try_router(TimePoint now) {
  if (session_.phase() == Session::Phase::kHello) {
    if (now >= attempt_->start + attempt_->timeout) {
      lose_session(Error{ErrorCode::kTimeout, attempt_->router, "the router did not answer"}, now);
    }
    return;
  }
  if (!attempt_) attempt_ = policy_.next(now);
  if (now < attempt_->start) return;
  const segue::Status connected = transport_->connect(attempt_->router);
  if (!connected.is_ok()) {
    {
      const std::lock_guard lock(mutex_);
      ++refusals_;
    }
    lose_session(from_status(connected), now);
    return;
  }
  attempt_->start = now;
  std::uint64_t epoch = 0;
  while (epoch == 0) epoch = random_.next_u64();
  session_.begin(*transport_, epoch, now);
  if (session_.failure()) lose_session(Error(*session_.failure()), now);
}

void ConnectionCore::lose_session(const Error& reason, TimePoint now) {
  const bool was_ready = session_.phase() == Session::Phase::kReady;
  if (departure_.deadline()) {
    policy_.session_moved();
  } else if (was_ready) {
    policy_.session_ended(now - session_began_);
  }
  const bool has_fixed_password = !options_.token && options_.password_file.empty();
  if (!was_ready && reason.code == ErrorCode::kAccessRefused && has_fixed_password &&
      session_.sessions() > 0 && policy_.gives_up_after_refusal(now)) {
    const std::lock_guard lock(mutex_);
    refusal_ = reason;
    stopping_ = true;
  }
  departure_.reset();
  transport_->disconnect();
  requests_.set_connection_error(reason.to_string());
  {
    const std::lock_guard lock(mutex_);
    if (session_.refused()) ++refusals_;
    if (attempt_) router_errors_[attempt_->router] = reason;
    blocked_ = {};
    server_.reset();
  }
  session_.end(reason);
  calls_.end_session();
  const std::optional<ReconnectPolicy::Attempt> failed = std::exchange(attempt_, std::nullopt);
  if (!was_ready && failed && options_.on_attempt_failed) {
    options_.on_attempt_failed(failed->router, reason);
  }
  if (was_ready) {
    set_state(ConnectionState::kConnecting, reason);
  } else {
    state_changed_.notify_all();
  }
}

TimePoint ConnectionCore::deadline(TimePoint now) const {
  TimePoint until = session_.deadline(now);
  if (const auto due = requests_.deadline(); due && !congested_) until = std::min(until, *due);
  if (const auto due = calls_.deadline()) until = std::min(until, *due);
  if (const auto due = departure_.deadline()) {
    // The application's last ack can come between the checks of one poll(), and wake nobody again.
    until = std::min({until, *due, now + kDepartureCheckInterval});
  }
  if (session_.phase() != Session::Phase::kReady) {
    const TimePoint next = !attempt_ ? now
                           : session_.phase() == Session::Phase::kHello
                               ? attempt_->start + attempt_->timeout
                               : attempt_->start;
    until = std::min(until, next);
  }
  return until;
}

void ConnectionCore::set_state(ConnectionState state, const std::optional<Error>& reason) {
  {
    const std::lock_guard lock(mutex_);
    state_ = state;
  }
  state_changed_.notify_all();
  if (options_.on_state) options_.on_state(state, reason);
}

void ConnectionCore::on_ready(const v1::HelloOk& hello) {
  session_began_ = clock_.now();
  policy_.login_accepted();
  requests_.set_connection_error({});
  {
    const std::lock_guard lock(mutex_);
    ++sessions_;
    refusals_ = 0;
    router_errors_.clear();
    server_ = ServerInfo{hello.session_id(),     hello.cluster(),  hello.router_id(),
                         hello.server_version(), attempt_->router, hello.max_message_bytes()};
  }
  set_state(ConnectionState::kConnected, std::nullopt);
}

void ConnectionCore::on_reconnect(const v1::Reconnect& request) {
  departure_.begin(request, clock_.now());
}

void ConnectionCore::on_blocked(const v1::Blocked& blocked) {
  {
    const std::lock_guard lock(mutex_);
    blocked_.blocked = true;
    blocked_.shards.insert(blocked_.shards.end(), blocked.shards().begin(), blocked.shards().end());
    std::sort(blocked_.shards.begin(), blocked_.shards.end());
    blocked_.shards.erase(std::unique(blocked_.shards.begin(), blocked_.shards.end()),
                          blocked_.shards.end());
    blocked_.reason = blocked.reason();
    blocked_.timeout = std::chrono::milliseconds(blocked.timeout_ms());
  }
  report_blocked();
}

void ConnectionCore::on_unblocked(const v1::Unblocked& unblocked) {
  {
    const std::lock_guard lock(mutex_);
    for (const std::uint32_t shard : unblocked.shards()) std::erase(blocked_.shards, shard);
    if (blocked_.shards.empty() || unblocked.shards().empty()) blocked_ = {};
  }
  report_blocked();
}

void ConnectionCore::report_blocked() {
  if (options_.on_blocked) options_.on_blocked(blocked());
}

// ---- any thread

Status ConnectionCore::post(IoMailbox::Command command) {
  if (is_inherited()) return inherited_error();
  if (mailbox_->post(std::move(command))) return {};
  const std::lock_guard lock(mutex_);
  return refusal_.value_or(connection_closed());
}

void ConnectionCore::request(v1::Request request, std::chrono::milliseconds timeout,
                             RequestTable::Done done) {
  if (Status valid = check_text(request); !valid) {
    done(valid.error(), {});
    return;
  }
  const bool repeatable = is_resendable(request);
  // The submission is in a shared_ptr so that its `done` callback can still be called below if
  // post() fails and destroys the lambda.
  auto submission = std::make_shared<RequestTable::Submission>(RequestTable::Submission{
      std::move(request), repeatable, clock_.now() + bounded_timeout(timeout), std::move(done)});
  const Status posted = post([this, submission] { requests_.submit(std::move(*submission)); });
  if (!posted) submission->done(posted.error(), {});
}

Result<Consumer> ConnectionCore::subscribe(const std::string& queue, const ConsumerOptions& options,
                                           ConsumerCore::Callbacks callbacks) {
  v1::Consume consume;
  consume.set_queue(queue);
  if (Status valid = check_text(consume); !valid) return valid.error();
  if (Status valid = check_table(options.arguments); !valid) return valid.error();
  return start_consumer(queue, options, std::move(callbacks), std::nullopt);
}

Result<Consumer> ConnectionCore::subscribe_exchange(const std::string& exchange,
                                                    const ExchangeSubscription& subscription,
                                                    Consumer::Handler handler) {
  if (subscription.keys.empty()) {
    return Error{ErrorCode::kInvalidArgument, "keys", "keys is empty: specify a binding key"};
  }
  for (const std::string& key : subscription.keys) {
    v1::Bind bind;
    bind.set_exchange(exchange);
    bind.set_routing_key(key);
    if (Status valid = check_text(bind); !valid) return valid.error();
  }
  if (Status valid = check_table(subscription.arguments); !valid) return valid.error();
  if (Status valid = check_table(subscription.queue_arguments); !valid) return valid.error();
  return start_consumer("", {.no_ack = true}, {std::move(handler), subscription.on_gap},
                        TemporaryQueue(exchange, subscription));
}

Result<Consumer> ConnectionCore::start_consumer(const std::string& queue,
                                                const ConsumerOptions& options,
                                                ConsumerCore::Callbacks callbacks,
                                                const std::optional<TemporaryQueue>& temporary) {
  if (IoThread::is_current()) {
    return Error{ErrorCode::kNotAllowed, queue, "cannot subscribe on the I/O thread"};
  }
  auto core = share_within_process(
      new ConsumerCore(queue, options, std::move(callbacks), mailbox_, &consumers_));
  auto done = std::make_shared<std::promise<Status>>();
  const Status posted = post(
      [this, core, temporary, done] { consumers_.subscribe(core, temporary, clock_.now(), done); });
  if (!posted) return posted.error();
  if (Status subscribed = done->get_future().get(); !subscribed) return subscribed.error();
  core->start_handler();
  return Consumer(weak_from_this(), std::move(core));
}

void ConnectionCore::unsubscribe(const std::shared_ptr<ConsumerCore>& consumer) {
  auto done = std::make_shared<std::promise<Status>>();
  const Status posted =
      post([this, consumer, done] { consumers_.cancel(*consumer, clock_.now(), done); });
  if (posted && !IoThread::is_current()) done->get_future().wait();
}

Status ConnectionCore::set_prefetch(const std::shared_ptr<ConsumerCore>& consumer,
                                    std::uint32_t messages, std::uint64_t bytes) {
  if (IoThread::is_current()) {
    return Error{ErrorCode::kNotAllowed, {}, "cannot call set_prefetch() on the I/O thread"};
  }
  auto done = std::make_shared<std::promise<Status>>();
  const Status posted = post([this, consumer, messages, bytes, done] {
    consumers_.set_prefetch(*consumer, messages, bytes, clock_.now(), done);
  });
  return posted ? done->get_future().get() : posted;
}

void ConnectionCore::open_calls(const Consumer& replies) {
  (void)post([this, consumer = replies.core_] { calls_.open(consumer); });
}

void ConnectionCore::close_calls() {
  (void)post([this] { calls_.close(Error{ErrorCode::kClosed, {}, "the requester was closed"}); });
}

std::future<Result<Delivery>> ConnectionCore::call(Message request,
                                                   std::chrono::milliseconds timeout) {
  auto call = std::make_shared<CallTable::Call>(
      CallTable::Call{std::move(request), clock_.now() + bounded_timeout(timeout), {}});
  std::future<Result<Delivery>> reply = call->reply.get_future();
  const Status posted = post([this, call] { calls_.add(std::move(*call)); });
  if (!posted) call->reply.set_value(posted.error());
  return reply;
}

Result<std::optional<Delivery>> ConnectionCore::get(const std::string& queue, bool no_ack) {
  using Polled = Result<std::optional<Delivery>>;
  if (IoThread::is_current()) {
    return Error{ErrorCode::kNotAllowed, queue, "cannot call get() on the I/O thread"};
  }
  auto promise = std::make_shared<std::promise<Polled>>();
  v1::Request get_request;
  get_request.mutable_get()->set_queue(queue);
  get_request.mutable_get()->set_no_ack(no_ack);
  request(std::move(get_request), admin_timeout(),
          [this, promise, no_ack](const Result<v1::Reply>& reply, const SharedBytes& bodies) {
            promise->set_value(reply ? consumers_.polled(reply->get_ok(), bodies, no_ack)
                                     : Polled(reply.error()));
          });
  return promise->get_future().get();
}

Status ConnectionCore::close(std::chrono::milliseconds timeout) {
  if (is_inherited()) return {};
  if (IoThread::is_current()) {
    return Error{ErrorCode::kNotAllowed, {}, "cannot call close() on the I/O thread"};
  }
  {
    const std::lock_guard lock(close_mutex_);
    if (closed_) return {};
  }
  const TimePoint deadline = clock_.now() + bounded_timeout(timeout);
  window_.refuse_publishes();
  Status rejection = window_.wait_before_close(timeout);
  const std::uint64_t unconfirmed = window_.unconfirmed();
  auto flushed = std::make_shared<std::promise<Status>>();
  if (mailbox_->post([this, flushed] { consumers_.flush(flushed); })) {
    const auto left = std::max<Duration>(deadline - clock_.now(), std::chrono::milliseconds(100));
    (void)flushed->get_future().wait_for(left);
  }
  stop();
  if (unconfirmed == 0) return rejection;
  return Error{ErrorCode::kTimeout,
               {},
               fmt::format("{} still unconfirmed after {} ms; unconfirmed messages may or may not "
                           "have been enqueued",
                           counted(unconfirmed, "message"), timeout.count())};
}

void ConnectionCore::stop() {
  const std::lock_guard lock(close_mutex_);
  if (closed_) return;
  closed_ = true;
  mailbox_->post([this] { stopping_ = true; });
  thread_->finish(mailbox_->wakeup().fd());
  if (state() != ConnectionState::kClosed) set_state(ConnectionState::kClosed, std::nullopt);
}

ConnectionState ConnectionCore::state() const {
  if (is_inherited()) return ConnectionState::kClosed;
  const std::lock_guard lock(mutex_);
  return state_;
}

std::optional<ServerInfo> ConnectionCore::server() const {
  if (is_inherited()) return std::nullopt;
  const std::lock_guard lock(mutex_);
  return server_;
}

BlockedState ConnectionCore::blocked() const {
  if (is_inherited()) return {};
  const std::lock_guard lock(mutex_);
  return blocked_;
}

std::uint64_t ConnectionCore::reconnects() const {
  if (is_inherited()) return 0;
  const std::lock_guard lock(mutex_);
  return sessions_ == 0 ? 0 : sessions_ - 1;
}

}  // namespace segue::client
