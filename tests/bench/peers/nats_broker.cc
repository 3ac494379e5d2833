// NATS JetStream, through libnats. Each queue is a work-queue stream on file storage.
#include <nats/nats.h>

#include <algorithm>
#include <cstring>
#include <thread>

#include "broker.h"
#include "support.h"

namespace segue::bench::peers {
namespace {

void check_nats(natsStatus status, const char* action) {
  if (status != NATS_OK) fail(std::string("cannot ") + action + ": " + natsStatus_GetText(status));
}

/// A connection, its JetStream context and its subscriptions.
class NatsConnection {
 public:
  /// Connects. Unless `send_at_once` is set, the library collects writes for up to a millisecond.
  NatsConnection(std::uint16_t port, bool send_at_once) {
    natsOptions* options = nullptr;
    check_nats(natsOptions_Create(&options), "create options");
    natsOptions_SetURL(options, ("nats://127.0.0.1:" + std::to_string(port)).c_str());
    natsOptions_SetAllowReconnect(options, false);
    natsOptions_SetSendAsap(options, send_at_once);
    check_nats(natsConnection_Connect(&connection_, options), "connect");
    natsOptions_Destroy(options);
    check_nats(natsConnection_JetStream(&jetstream_, connection_, nullptr), "use JetStream");
  }
  NatsConnection(const NatsConnection&) = delete;
  NatsConnection& operator=(const NatsConnection&) = delete;
  ~NatsConnection() {
    natsConnection_Close(connection_);
    for (auto* subscription : subscriptions_) natsSubscription_Destroy(subscription);
    jsCtx_Destroy(jetstream_);
    natsConnection_Destroy(connection_);
  }

  natsConnection* get() const { return connection_; }
  jsCtx* jetstream() const { return jetstream_; }
  const std::vector<natsSubscription*>& subscriptions() const { return subscriptions_; }

  /// Subscribes to `subject`. Without a handler, the subscription is synchronous.
  void subscribe(const std::string& subject, natsMsgHandler handler = nullptr,
                 void* data = nullptr) {
    auto*& added = subscriptions_.emplace_back();
    check_nats(handler
                   ? natsConnection_Subscribe(&added, connection_, subject.c_str(), handler, data)
                   : natsConnection_SubscribeSync(&added, connection_, subject.c_str()),
               "subscribe");
    natsSubscription_SetPendingLimits(added, -1, -1);
  }

 private:
  natsConnection* connection_ = nullptr;
  jsCtx* jetstream_ = nullptr;
  std::vector<natsSubscription*> subscriptions_;
};

/// Publishes as js_PublishAsync() does, with a reply subject for each message. The subject ends in
/// the message's number, so that each confirm can be timed.
class NatsSender : public Sender {
 public:
  explicit NatsSender(const Workload& workload)
      : workload_(workload), connection_(workload.port, workload.window == 1 || workload.rate > 0) {
    natsInbox* subject = nullptr;
    check_nats(natsInbox_Create(&subject), "create an inbox");
    reply_prefix_ = std::string(subject) + ".";
    natsInbox_Destroy(subject);
    connection_.subscribe(reply_prefix_ + "*", on_reply, &inbox_);
  }

  ~NatsSender() override {
    // Waits until the library's thread has stopped using `inbox_`.
    auto* replies = connection_.subscriptions().front();
    if (natsSubscription_Drain(replies) == NATS_OK)
      natsSubscription_WaitForDrainCompletion(replies, 0);
  }

  void publish(std::size_t queue, MessageNumber number, std::string_view body) override {
    const auto reply = reply_prefix_ + std::to_string(number);
    natsMsg* message = nullptr;
    check_nats(natsMsg_Create(&message, queue_name(queue).c_str(), reply.c_str(), body.data(),
                              static_cast<int>(body.size())),
               "create a message");
    // Nats-Msg-Id would turn on deduplication by id, which the other brokers do not perform.
    if (workload_.ids) natsMsgHeader_Set(message, "message-id", message_id(number).c_str());
    if (workload_.headers) {
      for (const auto& [name, value] : kApplicationHeaders) natsMsgHeader_Set(message, name, value);
    }
    check_nats(natsConnection_PublishMsg(connection_.get(), message), "publish");
    natsMsg_Destroy(message);
  }

  void poll(std::chrono::microseconds timeout, std::vector<MessageNumber>& confirmed) override {
    inbox_.take(timeout, confirmed);
  }

 private:
  static void on_reply(natsConnection*, natsSubscription*, natsMsg* reply, void* inbox) {
    const std::string_view json(natsMsg_GetData(reply),
                                static_cast<std::size_t>(natsMsg_GetDataLength(reply)));
    if (json.empty() || json.find("\"error\"") != std::string_view::npos) {
      fail("a publish was rejected: " + std::string(json));
    }
    const auto number =
        std::strtoull(std::strrchr(natsMsg_GetSubject(reply), '.') + 1, nullptr, 10);
    natsMsg_Destroy(reply);
    static_cast<ConfirmInbox*>(inbox)->add(number, number);
  }

  const Workload& workload_;
  std::string reply_prefix_;
  ConfirmInbox inbox_;
  NatsConnection connection_;
};

/// A durable push consumer for each stream. Work-queue streams require an ack for every message.
class NatsReceiver : public Receiver {
 public:
  explicit NatsReceiver(const Workload& workload)
      : connection_(workload.port, workload.prefetch == 1) {
    for (std::size_t queue = 0; queue < workload.queues; ++queue) {
      const auto stream = queue_name(queue);
      const auto subject = "deliver." + stream;
      connection_.subscribe(subject);
      jsConsumerConfig config;
      jsConsumerConfig_Init(&config);
      config.Durable = "bench";
      config.DeliverSubject = subject.c_str();
      config.DeliverPolicy = js_DeliverAll;
      config.AckPolicy = js_AckExplicit;
      config.MaxAckPending = static_cast<std::int64_t>(workload.prefetch);
      check_nats(js_AddConsumer(nullptr, connection_.jetstream(), stream.c_str(), &config, nullptr,
                                nullptr),
                 "add a consumer");
    }
  }

  std::size_t receive() override {
    const auto& subscriptions = connection_.subscriptions();
    if (subscriptions.size() == 1) return receive_one(subscriptions.front());
    std::size_t count = 0;
    for (auto* subscription : subscriptions) {
      std::uint64_t buffered = 0;
      natsSubscription_QueuedMsgs(subscription, &buffered);
      for (; buffered > 0; --buffered) count += receive_one(subscription);
    }
    if (count == 0) std::this_thread::sleep_for(std::chrono::microseconds(200));
    return count;
  }

 private:
  std::size_t receive_one(natsSubscription* subscription) {
    natsMsg* message = nullptr;
    const auto status = natsSubscription_NextMsg(&message, subscription, kWait.count());
    if (status == NATS_TIMEOUT) return 0;
    check_nats(status, "read a delivery");
    // Status messages have no reply subject.
    const char* reply = natsMsg_GetReply(message);
    const std::size_t count = reply ? 1 : 0;
    if (reply) check_nats(natsConnection_PublishString(connection_.get(), reply, "+ACK"), "ack");
    natsMsg_Destroy(message);
    return count;
  }

  NatsConnection connection_;
};

class NatsBroker : public Broker {
 public:
  explicit NatsBroker(const Workload& workload) : workload_(workload) {}

  void create_queues() override {
    const NatsConnection connection(workload_.port, true);
    for (std::size_t queue = 0; queue < workload_.queues; ++queue) {
      const auto name = queue_name(queue);
      jsStreamConfig config;
      jsStreamConfig_Init(&config);
      config.Name = name.c_str();  // also the stream's subject
      config.Storage = js_FileStorage;
      config.Retention = js_WorkQueuePolicy;
      check_nats(js_AddStream(nullptr, connection.jetstream(), &config, nullptr, nullptr),
                 "add a stream");
    }
  }

  void delete_queues() override {
    const NatsConnection connection(workload_.port, true);
    for (std::size_t queue = 0; queue < workload_.queues; ++queue) {
      js_DeleteStream(connection.jetstream(), queue_name(queue).c_str(), nullptr, nullptr);
    }
  }

  std::unique_ptr<Sender> open_sender() override { return std::make_unique<NatsSender>(workload_); }

  std::unique_ptr<Receiver> open_receiver() override {
    return std::make_unique<NatsReceiver>(workload_);
  }

 private:
  const Workload& workload_;
};

}  // namespace

std::unique_ptr<Broker> make_nats(const Workload& workload) {
  return std::make_unique<NatsBroker>(workload);
}

}  // namespace segue::bench::peers
