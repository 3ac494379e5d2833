#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "segue/delivery.h"
#include "segue/result.h"

namespace segue::client {

class ConnectionCore;
class ConsumerCore;

struct ConsumerOptions {
  /// The maximum number of unsettled deliveries. 0 means unlimited.
  ///
  /// By default, the limit follows the application, which then buffers about a second of its own
  /// work. It starts at 1 and is at most 500. It also grows if the application waits for a message
  /// while it holds all of them unsettled. There is no limit if the queue has a tight length limit
  /// or TTL. With the default, a requeued message also comes before the rest of its message group.
  std::optional<std::uint32_t> prefetch{};
  /// The maximum unsettled body bytes. A single larger message is still delivered. 0 means
  /// unlimited.
  std::uint64_t prefetch_bytes = 0;
  /// Makes the broker treat each message as acknowledged once it is sent. Faster, but a client
  /// crash loses messages.
  bool no_ack = false;
  /// Consumers with a higher priority are served first, until their prefetch limit is reached.
  std::int32_t priority = 0;
  /// Requests to be the queue's only consumer. Conflicting subscriptions fail with ACCESS_REFUSED.
  /// After a reconnect, the conflict may be with this consumer's old session, so the client retries
  /// for three heartbeat intervals plus the request timeout.
  bool exclusive = false;
  /// "x-consumer-timeout" requeues deliveries left unsettled for that many milliseconds, overriding
  /// the queue's setting. "x-priority" is equivalent to `priority`. "x-stream-offset" selects the
  /// start in a stream; after a reconnect, the consumer continues with the next message, or at its
  /// stored position if it has one.
  Table arguments{};
  /// In push mode, acknowledges each delivery when the handler returns.
  bool auto_ack = false;
  /// Called once if the broker cancels the consumer, for example because the queue was deleted.
  /// Runs on the handler's thread in push mode and on the I/O thread in pull mode.
  std::function<void(const Error&)> on_cancelled{};
  /// Names the consumer in listings. With "x-stream-automatic-offset-tracking", a stream stores the
  /// position under this name.
  std::string tag{};
};

/// Options for Connection::serve().
struct ServeOptions {
  /// The number of threads that run the handler. At least 1.
  std::uint32_t concurrency = 1;
  /// Ends serve() when a stop is requested.
  std::stop_token stop{};
  /// Names the consumer in listings.
  std::string tag{};
};

/// Options for Connection::subscribe_exchange().
struct ExchangeSubscription {
  /// The binding keys. The default matches every message of a topic or fanout exchange.
  std::vector<std::string> keys = {"#"};
  /// The arguments of the bindings, which a headers exchange matches.
  Table arguments{};
  /// The arguments of the temporary queue. Set "x-max-length" to limit a slow subscriber's backlog.
  Table queue_arguments{};
  /// Called when the subscription works again after an interruption, in which messages may have
  /// been missed. Runs between the deliveries from before and after the gap, on the thread that
  /// calls Consumer::next() or on the handler's thread.
  std::function<void()> on_gap{};
};

/// A subscription to a queue, renewed automatically after a reconnect. The consumer then claims the
/// unsettled deliveries that the application has taken, which count towards its prefetch limit.
/// The buffered ones return to the queue, except with `no_ack`.
///
/// Thread-safe, but must not be destroyed from within its own handler.
class Consumer {
 public:
  using Handler = std::function<void(const Delivery&)>;

  Consumer(Consumer&&) noexcept;
  Consumer& operator=(Consumer&&) noexcept;
  /// Calls close().
  ~Consumer();

  /// Waits up to `timeout` for the next delivery.
  ///
  /// Returns TIMEOUT if none arrives, CLOSED after close(), the broker's error after a
  /// cancellation, and NOT_ALLOWED in push mode.
  Result<Delivery> next(std::chrono::milliseconds timeout);
  /// Like next(), but returns between 1 and `max` deliveries that arrived in the same frame. Does
  /// not wait to fill the batch, and does not allocate per message.
  Result<Deliveries> next_batch(std::size_t max, std::chrono::milliseconds timeout);

  /// Returns a file descriptor for poll() or zmq::poll(). It becomes readable when next() would not
  /// wait, and stays readable until next() has returned TIMEOUT, so call that with a timeout of 0.
  /// Do not read or close the descriptor. It is valid until the consumer is destroyed.
  ///
  /// Returns NOT_ALLOWED in push mode, and RESOURCE_ERROR if the process has no descriptor left.
  Result<int> descriptor();

  /// Sets fixed prefetch limits. Blocks until the broker replies.
  Status set_prefetch(std::uint32_t messages, std::uint64_t bytes = 0);

  /// Waits for a running handler, cancels the subscription and returns all buffered deliveries to
  /// the queue.
  ///
  /// Deliveries that the application already has can still be settled, also after a reconnect.
  /// Waits for the broker for up to the request timeout. Later calls do nothing.
  void close();

  /// Returns the queue's name, or "" for a subscription to an exchange.
  const std::string& queue() const;
  /// Returns the reason if the broker has cancelled this consumer.
  std::optional<Error> cancelled() const;
  /// Returns the number of deliveries received but not yet passed to the application.
  std::size_t buffered() const;

 private:
  friend class ConnectionCore;
  friend class ConsumerPoller;
  friend class WorkerPool;
  Consumer(std::weak_ptr<ConnectionCore> connection, std::shared_ptr<ConsumerCore> core)
      : connection_(std::move(connection)), core_(std::move(core)) {}

  std::weak_ptr<ConnectionCore> connection_;
  std::shared_ptr<ConsumerCore> core_;
};

}  // namespace segue::client
