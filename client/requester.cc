#include "segue/requester.h"

#include <fmt/format.h>

#include <cstdint>
#include <map>
#include <mutex>
#include <string>
#include <utility>

namespace segue::client {

namespace {

constexpr const char* kReplyQueue = "amq.reply-to";

}  // namespace

/// The requests awaiting a reply, by correlation id. Thread-safe.
class Requester::State {
 public:
  using Reply = std::promise<Result<Delivery>>;

  std::string add(std::future<Result<Delivery>>& reply) {
    const std::lock_guard lock(mutex_);
    std::string id = std::to_string(++last_id_);
    reply = open_[id].get_future();
    return id;
  }
  /// Completes request `id`. Ignores duplicate replies and unknown ids.
  void complete(const std::string& id, Result<Delivery> reply) {
    std::unique_lock lock(mutex_);
    auto found = open_.extract(id);
    lock.unlock();
    if (!found.empty()) found.mapped().set_value(std::move(reply));
  }
  void close() {
    std::unique_lock lock(mutex_);
    std::map<std::string, Reply> open = std::exchange(open_, {});
    lock.unlock();
    for (auto& [id, reply] : open) {
      reply.set_value(Error{ErrorCode::kClosed, {}, "the requester was closed"});
    }
  }

 private:
  std::mutex mutex_;
  std::uint64_t last_id_ = 0;
  std::map<std::string, Reply> open_;
};

Requester::Requester(Connection& connection, std::shared_ptr<State> state, Consumer consumer)
    : connection_(&connection), state_(std::move(state)), consumer_(std::move(consumer)) {}
Requester::Requester(Requester&&) noexcept = default;
Requester& Requester::operator=(Requester&&) noexcept = default;

Requester::~Requester() {
  if (state_ == nullptr) return;
  consumer_.close();
  state_->close();
}

Result<Requester> Requester::open(Connection& connection) {
  auto state = std::make_shared<State>();
  ConsumerOptions options;
  options.no_ack = true;
  auto consumer = connection.subscribe(kReplyQueue, options, [state](const Delivery& reply) {
    state->complete(reply.properties().correlation_id, reply);
  });
  if (!consumer) return consumer.error();
  return Requester(connection, std::move(state), *std::move(consumer));
}

std::future<Result<Delivery>> Requester::request_async(Message message) {
  std::future<Result<Delivery>> reply;
  const std::string id = state_->add(reply);
  message.header.properties.correlation_id = id;
  message.header.properties.reply_to = kReplyQueue;
  const auto sent = connection_->publisher().publish(
      std::move(message), [state = state_, id](const Result<Confirmation>& settled) {
        if (!settled) return state->complete(id, settled.error());
        if (!settled->unroutable) return;
        state->complete(id, Error{ErrorCode::kNoRoute, {}, "the request matched no queue"});
      });
  if (!sent) state_->complete(id, sent.error());
  return reply;
}

Result<Delivery> Requester::request(Message message, std::chrono::milliseconds timeout) {
  std::future<Result<Delivery>> reply = request_async(std::move(message));
  if (reply.wait_for(timeout) == std::future_status::ready) return reply.get();
  return Error{ErrorCode::kTimeout, {}, fmt::format("no reply within {} ms", timeout.count())};
}

Result<std::uint64_t> reply(Connection& connection, const Delivery& request,
                            std::string_view body) {
  const Properties& request_properties = request.properties();
  if (request_properties.reply_to.empty()) {
    return Error{ErrorCode::kInvalidArgument, {}, "the request has no reply_to property"};
  }
  Message message = Message::to_queue(request_properties.reply_to, std::string(body));
  message.header.properties.correlation_id = request_properties.correlation_id;
  return connection.publisher().publish(std::move(message));
}

}  // namespace segue::client
