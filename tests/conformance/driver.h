#pragma once

#include <array>
#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/conformance/model.h"
#include "tests/conformance/names.h"
#include "tests/conformance/publish_recorder.h"
#include "tests/conformance/shared_cluster.h"

namespace segue::conformance {

/// Runs one program on a cluster and compares each operation's outcome with the model. The
/// destructor deletes the objects that the program created. Not thread-safe.
class Driver {
 public:
  struct Options {
    InjectedBug bug = InjectedBug::kNone;
    /// How long to wait for asynchronous effects such as deliveries.
    std::chrono::milliseconds timeout{20'000};
    /// A virtual host to create for the program. Empty selects the default virtual host.
    std::string vhost{};
    /// The queue limit of that virtual host.
    std::optional<std::uint64_t> max_queues{};
  };
  /// `prefix` is prepended to queue and exchange names and must be unique to the program.
  Driver(SharedCluster& shared_cluster, const std::string& prefix, const Options& options);
  ~Driver();
  Driver(const Driver&) = delete;
  Driver& operator=(const Driver&) = delete;

  /// Returns a description of the first mismatch, or an empty string if there is none.
  std::string run(const Program& program);
  /// Incremental form of run(): call step() for each operation, then finish().
  std::string step(const Operation& operation);
  std::string finish();
  /// Returns the number of operations executed. Inapplicable or nondeterministic operations are
  /// skipped.
  int performed() const { return performed_; }

 private:
  struct Session {
    std::unique_ptr<client::Connection> connection;
    std::shared_ptr<PublishRecorder> recorder;
  };

  std::string empty_queues();
  std::string compare_lists();
  /// Compares the policies and each queue's effective arguments with the model.
  std::string compare_policies();

  Outcome perform(const DeclareExchange& op);
  Outcome perform(const DeleteExchange& op);
  Outcome perform(const DeclareQueue& op);
  Outcome perform(const DeleteQueue& op);
  Outcome perform(const Purge& op);
  Outcome perform(const Bind& op);
  Outcome perform(const Publish& op);
  Outcome perform(const Get& op);
  Outcome perform(const Consume& op);
  Outcome perform(const Cancel& op);
  Outcome perform(const Settle& op);
  Outcome perform(const Browse& op);
  Outcome perform(const CancelDelayed& op);
  Outcome perform(const SetPolicy& op);
  Outcome perform(const DeletePolicy& op);
  Outcome perform(const Reopen& op);
  Outcome perform(const Restart& op);

  client::Admin& admin(int session) { return connection(session).admin(); }
  client::Connection& connection(int session) {
    return *sessions_.at(static_cast<std::size_t>(session)).connection;
  }
  void open(int session);
  void close(int session);

  /// Receives the deliveries that the model predicts. Returns the first mismatch, if any.
  std::string take_deliveries();
  std::string check_cancellations();
  std::string check_no_extra_deliveries() const;
  /// Waits until the queue counters match the model. Returns the mismatch on timeout.
  std::string wait_for_counters();
  /// Returns a current mismatch in the queue counters, if any.
  std::string compare_counters();

  SharedCluster& shared_cluster_;
  Names names_;
  const Options options_;
  Model model_;
  std::unique_ptr<client::Connection> watcher_;
  std::array<Session, 2> sessions_;
  std::map<int, client::Consumer> consumers_;
  std::map<int, int> session_of_;  // consumer number -> session number
  /// The deliveries received by the real client. Entry i corresponds to the model's handles()[i].
  std::vector<std::optional<client::Delivery>> deliveries_;
  std::optional<client::Delivery> got_;
  std::set<std::string> declared_;
  std::set<std::string> policies_;
  int performed_ = 0;
};

}  // namespace segue::conformance
