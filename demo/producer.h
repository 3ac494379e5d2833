#pragma once

#include <atomic>
#include <chrono>
#include <memory>
#include <string>
#include <thread>

#include "demo/pace.h"
#include "demo/shared_checker.h"
#include "segue/client.h"

namespace segue::demo {

/// State shared by all producers. The referenced objects must outlive them.
struct ProducerContext {
  const RecordFile& file;
  const PublishPlan& plan;
  SharedChecker& shared_checker;
  Pace& pace;
  std::string router;  // the router's endpoint
  /// How long publish() may block while too many messages are unconfirmed.
  std::chrono::milliseconds publish_timeout{0};
};

/// Publishes one share of the records on its own connection and thread, and records the confirms in
/// the checker. Not thread-safe.
class Producer {
 public:
  /// Connects and starts publishing.
  static client::Result<std::unique_ptr<Producer>> start(const ProducerContext& context,
                                                         std::size_t number);
  /// Calls stop().
  ~Producer();
  Producer(const Producer&) = delete;
  Producer& operator=(const Producer&) = delete;

  /// Returns true once all messages are published, though not necessarily confirmed.
  bool finished() const { return finished_; }
  std::uint64_t reconnects() const { return connection_.reconnects(); }
  /// Closes the connection without waiting for confirms and joins the thread. Requires finished()
  /// or a prior Pace::stop().
  void stop();

 private:
  Producer(const ProducerContext& context, std::size_t number, client::Connection connection);
  void run();
  void on_confirm(const client::ConfirmEvent& event);

  const ProducerContext context_;
  const std::size_t number_;
  client::Connection connection_;
  std::atomic<bool> finished_{false};
  std::thread thread_;
};

}  // namespace segue::demo
