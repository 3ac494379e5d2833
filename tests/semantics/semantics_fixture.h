#pragma once

#include <gtest/gtest.h>

#include <chrono>
#include <map>
#include <memory>
#include <set>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "tests/fakes/admin_requests.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {

/// Queue arguments that route dead letters to the queue "dead".
inline const Table kToDead{{"x-dead-letter-exchange", ""}, {"x-dead-letter-routing-key", "dead"}};

/// Returns `table` with `name` set to `value`.
inline Table with(Table table, const std::string& name, Value value) {
  table[name] = std::move(value);
  return table;
}

/// Runs a router and two nodes, or segue-server. The prefix "LineNN" of a test's name is the number
/// of the rule in docs/reference/semantics/ that it checks.
class Semantics : public ::testing::Test {
 protected:
  static constexpr std::chrono::milliseconds kLong{60'000};

  /// The outcome of a publish.
  struct PublishOutcome {
    bool confirmed = false;
    bool unroutable = false;
    bool returned = false;  // true if the publisher got the message back before the confirm arrived
    ErrorCode error = ErrorCode::kInternalError;
    std::string text;
  };

  Semantics() : Semantics("") {}
  /// See TestCluster::Options for the parameters.
  explicit Semantics(const std::string& yaml, bool production_defaults = false)
      : cluster_({.routers = 1,
                  .nodes = 2,
                  .shards = 4,
                  .yaml = yaml,
                  .production_defaults = production_defaults,
                  .single_process = tests_single_process()}) {}

  void SetUp() override {
    cluster_.start_all();
    connection_ = std::make_unique<Connection>(cluster_.connect());
    connection_->publisher().on_return(
        [this](const ReturnedMessage& returned) { returned_[returned.seq] = returned.body; });
  }

  Admin& admin() { return connection_->admin(); }
  TestCluster& cluster() { return cluster_; }
  Connection& connection() { return *connection_; }

  void queue(const std::string& name, const Table& arguments = {}, bool durable = true) {
    QueueOptions options;
    options.arguments = arguments;
    options.durable = durable;
    const auto declared = admin().declare_queue(name, options);
    ASSERT_TRUE(declared) << declared.error().to_string();
  }
  /// Replaces the arguments of an existing queue.
  void update(const std::string& name, const Table& arguments) {
    QueueOptions options;
    options.arguments = arguments;
    options.update = true;
    const auto declared = admin().declare_queue(name, options);
    ASSERT_TRUE(declared) << declared.error().to_string();
  }
  void exchange(const std::string& name, const std::string& type, const Table& arguments = {}) {
    ExchangeOptions options;
    options.type = type;
    options.arguments = arguments;
    const Status declared = admin().declare_exchange(name, options);
    ASSERT_TRUE(declared) << declared.error().to_string();
  }
  void bind(const Binding& binding) {
    const Status bound = admin().bind(binding);
    ASSERT_TRUE(bound) << bound.error().to_string();
  }
  /// Returns an exchange-to-exchange binding.
  static Binding exchange_binding(const std::string& from, const std::string& to,
                                  const std::string& key) {
    Binding binding{from, "", key};
    binding.to_exchange = to;
    return binding;
  }

  /// Publishes a mandatory message and waits until it is confirmed or rejected.
  PublishOutcome publish(const std::string& to, const std::string& key, const std::string& body,
                         const Table& headers = {}) {
    Message message = Message::to_exchange(to, key, body);
    message.header.mandatory = message.header.may_be_unroutable = true;
    message.header.properties.headers = headers;
    return publish(std::move(message));
  }
  PublishOutcome publish(Message message) {
    const std::uint64_t seq = connection_->publisher().next_seq();
    const auto settled = connection_->publisher().publish_confirmed(std::move(message)).get();
    PublishOutcome outcome;
    outcome.confirmed = static_cast<bool>(settled);
    if (settled) {
      outcome.unroutable = settled->unroutable;
    } else {
      outcome.error = settled.error().code;
      outcome.text = settled.error().text;
    }
    outcome.returned = returned_.contains(seq);
    return outcome;
  }
  /// Publishes a message and expects it to reach a queue.
  void publish_routed(const std::string& to, const std::string& key, const std::string& body,
                      const Table& headers = {}) {
    const PublishOutcome outcome = publish(to, key, body, headers);
    EXPECT_TRUE(outcome.confirmed) << body << ": " << outcome.text;
    EXPECT_FALSE(outcome.unroutable) << body;
    EXPECT_FALSE(outcome.returned) << body;
  }
  void publish_unrouted(const std::string& to, const std::string& key, const std::string& body,
                        const Table& headers = {}) {
    const PublishOutcome outcome = publish(to, key, body, headers);
    EXPECT_TRUE(outcome.confirmed) << body << ": " << outcome.text;
    EXPECT_TRUE(outcome.unroutable) << body;
    EXPECT_TRUE(outcome.returned) << body;
  }

  /// Waits until the queue's status satisfies `condition`, and returns that status.
  template <typename Condition>
  v1::QueueDescription wait_for(const std::string& queue, Condition condition) {
    v1::QueueDescription result;
    const auto satisfied = [&] {
      const auto status = queue_details(admin(), queue);
      if (!status || !status->available()) return false;
      result = *status;
      return condition(result);
    };
    EXPECT_TRUE(eventually(satisfied)) << queue << " never reached the expected state\n"
                                       << cluster().logs();
    return result;
  }
  void wait_for_ready(const std::string& queue, std::uint64_t count) {
    wait_for(queue, [=](const v1::QueueDescription& status) { return status.ready() == count; });
  }
  /// Waits until the queue is deleted. Returns false on timeout.
  bool is_gone(const std::string& queue) {
    return eventually([&] {
      const auto status = admin().queue_status(queue);
      return !status && status.error().code == ErrorCode::kNotFound;
    });
  }
  /// Waits for the queue's next message and returns it unacked. Throws on timeout.
  Delivery next_of(const std::string& from) {
    std::optional<Delivery> delivery;
    const auto received = [&] {
      auto got = connection().get(from, false);
      EXPECT_TRUE(got) << got.error().to_string();
      if (got) delivery = *got;
      return delivery.has_value();
    };
    if (eventually(received)) return *delivery;
    throw std::runtime_error("no message arrived in " + from + "\n" + cluster().logs());
  }
  void crash_nodes() {
    for (const std::string& id : cluster().node_ids()) cluster().kill(id);
    for (const std::string& id : cluster().node_ids()) cluster().start(id);
  }

  /// Removes all ready messages from the queue and returns their bodies.
  std::vector<std::string> take(const std::string& from) {
    std::vector<std::string> bodies;
    while (true) {
      const auto got = connection_->get(from, true);
      EXPECT_TRUE(got) << from << ": " << (got ? "" : got.error().to_string());
      if (!got || !*got) return bodies;
      bodies.emplace_back((*got)->body());
    }
  }

 private:
  TestCluster cluster_;
  std::unique_ptr<Connection> connection_;
  std::map<std::uint64_t, std::string> returned_;  // returned bodies by publish sequence number
};

using Bodies = std::vector<std::string>;

}  // namespace segue::client
