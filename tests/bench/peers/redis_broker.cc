// Redis or Valkey, through hiredis with pipelining. Each queue is a stream with a consumer group.
#include <hiredis/hiredis.h>

#include <span>

#include "broker.h"
#include "support.h"

namespace segue::bench::peers {
namespace {

using RedisCommand = std::vector<std::string_view>;
using RedisReply = std::unique_ptr<redisReply, decltype(&freeReplyObject)>;

std::string_view redis_text(const redisReply* reply) {
  return {reply->str, static_cast<std::size_t>(reply->len)};
}

std::span<redisReply*> redis_elements(const redisReply* reply) {
  return {reply->element, reply->elements};
}

class RedisConnection {
 public:
  explicit RedisConnection(std::uint16_t port)
      : context_(redisConnect("127.0.0.1", port), redisFree) {
    if (!context_ || context_->err) fail("cannot connect");
  }

  /// Buffers a command until `flush()` or `next_reply()`.
  void append(const RedisCommand& command) {
    words_.clear();
    sizes_.clear();
    for (const auto word : command) {
      words_.push_back(word.data());
      sizes_.push_back(word.size());
    }
    check(redisAppendCommandArgv(context_.get(), static_cast<int>(words_.size()), words_.data(),
                                 sizes_.data()));
  }

  void flush() {
    for (int done = 0; !done;) check(redisBufferWrite(context_.get(), &done));
  }

  /// Blocks until the next reply arrives.
  RedisReply next_reply() { return reply_from(redisGetReply); }

  /// Waits up to `timeout` for input. Returns the number of replies that it completes.
  std::size_t count_replies(std::chrono::microseconds timeout) {
    if (!wait_for_socket(context_->fd, POLLIN, timeout)) return 0;
    check(redisBufferRead(context_.get()));
    std::size_t count = 0;
    while (reply_from(redisGetReplyFromReader)) ++count;
    return count;
  }

 private:
  void check(int status) const {
    if (status != REDIS_OK) fail(context_->errstr);
  }

  RedisReply reply_from(int (*source)(redisContext*, void**)) {
    void* raw = nullptr;
    check(source(context_.get(), &raw));
    RedisReply reply(static_cast<redisReply*>(raw), freeReplyObject);
    if (reply && reply->type == REDIS_REPLY_ERROR) fail(reply->str);
    return reply;
  }

  std::unique_ptr<redisContext, decltype(&redisFree)> context_;
  std::vector<const char*> words_;
  std::vector<std::size_t> sizes_;
};

class RedisSender : public Sender {
 public:
  explicit RedisSender(const Workload& workload)
      : workload_(workload), connection_(workload.port) {}

  void publish(std::size_t queue, MessageNumber number, std::string_view body) override {
    const auto key = queue_name(queue);
    const auto id = workload_.ids ? message_id(number) : std::string();
    command_ = {"XADD", key, "*", "body", body};
    if (workload_.ids) command_.insert(command_.end(), {"message-id", id});
    if (workload_.headers) {
      for (const auto& [name, value] : kApplicationHeaders) {
        command_.emplace_back(name);
        command_.emplace_back(value);
      }
    }
    connection_.append(command_);
  }

  void flush() override { connection_.flush(); }

  void poll(std::chrono::microseconds timeout, std::vector<MessageNumber>& confirmed) override {
    for (auto count = connection_.count_replies(timeout); count > 0; --count) {
      confirmed.push_back(next_confirm_++);
    }
  }

 private:
  const Workload& workload_;
  RedisConnection connection_;
  RedisCommand command_;
  MessageNumber next_confirm_ = 0;
};

/// Sends the acks of one batch together with the request for the next.
class RedisReceiver : public Receiver {
 public:
  explicit RedisReceiver(const Workload& workload)
      : connection_(workload.port), read_{"XREADGROUP", "GROUP",
                                          "bench",      "bench",
                                          "COUNT",      std::to_string(workload.prefetch),
                                          "BLOCK",      std::to_string(kWait.count()),
                                          "STREAMS"} {
    for (std::size_t queue = 0; queue < workload.queues; ++queue)
      read_.push_back(queue_name(queue));
    read_.insert(read_.end(), workload.queues, ">");
  }

  std::size_t receive() override {
    connection_.append({read_.begin(), read_.end()});
    connection_.flush();
    for (; unread_replies_ > 0; --unread_replies_) connection_.next_reply();
    const auto streams = connection_.next_reply();
    std::size_t count = 0;
    for (const auto* stream : redis_elements(streams.get())) {
      const auto key = redis_text(stream->element[0]);
      const auto entries = redis_elements(stream->element[1]);
      if (entries.empty()) continue;
      RedisCommand ack{"XACK", key, "bench"};
      for (const auto* entry : entries) ack.push_back(redis_text(entry->element[0]));
      connection_.append(ack);
      // An ack does not free the entry. Approximate trimming is the cheapest way to do that.
      connection_.append({"XTRIM", key, "MINID", "~", ack.back()});
      unread_replies_ += 2;
      count += entries.size();
    }
    return count;
  }

 private:
  RedisConnection connection_;
  std::vector<std::string> read_;
  std::size_t unread_replies_ = 0;
};

class RedisBroker : public Broker {
 public:
  explicit RedisBroker(const Workload& workload) : workload_(workload) {}

  void create_queues() override {
    RedisConnection connection(workload_.port);
    for (std::size_t queue = 0; queue < workload_.queues; ++queue) {
      connection.append({"XGROUP", "CREATE", queue_name(queue), "bench", "0", "MKSTREAM"});
    }
    for (std::size_t queue = 0; queue < workload_.queues; ++queue) connection.next_reply();
  }

  void delete_queues() override {
    RedisConnection connection(workload_.port);
    for (std::size_t queue = 0; queue < workload_.queues; ++queue) {
      connection.append({"DEL", queue_name(queue)});
    }
    for (std::size_t queue = 0; queue < workload_.queues; ++queue) connection.next_reply();
  }

  std::unique_ptr<Sender> open_sender() override {
    return std::make_unique<RedisSender>(workload_);
  }

  std::unique_ptr<Receiver> open_receiver() override {
    return std::make_unique<RedisReceiver>(workload_);
  }

 private:
  const Workload& workload_;
};

}  // namespace

std::unique_ptr<Broker> make_redis(const Workload& workload) {
  return std::make_unique<RedisBroker>(workload);
}

}  // namespace segue::bench::peers
