#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/conformance/model_queue.h"
#include "tests/conformance/model_topology.h"
#include "tests/conformance/outcome.h"
#include "tests/conformance/program.h"

namespace segue::conformance {

/// A bug injected into the model to check that the harness detects mismatches.
enum class InjectedBug {
  kNone,
  kPurgeCountsUnacked,
  kRequeuedGoLast,
  kNewestAreDropped,
  kGroupsAreForgotten,
  kPoliciesOverrideArguments,
  kDelayedCanBePurged,
  kDuplicatesAreAccepted,
  kRetriesSkipBackoff,
};

/// An in-memory reference implementation of docs/reference/semantics/. Operations take effect
/// instantly. A copy of a Model shares no state with the original.
class Model {
 public:
  explicit Model(InjectedBug bug = InjectedBug::kNone) : bug_(bug) {}

  /// A delivery that the client must settle (ack, reject, requeue or release).
  struct Handle {
    enum class State { kOpen, kSettled, kVoid };
    int session = 0;
    /// The receiving consumer's number. Empty for a get.
    std::optional<std::uint64_t> consumer{};
    std::string queue{};
    std::uint64_t queue_id = 0;
    ModelMessage message{};
    State state = State::kOpen;
  };
  /// A message delivered to a consumer.
  struct Delivered {
    int consumer = 0;
    /// Index into handles(). Empty for a no-ack delivery.
    std::optional<std::size_t> handle{};
    ObservedMessage seen{};
  };
  struct Counters {
    std::uint64_t ready = 0;
    std::uint64_t unacked = 0;
    std::uint64_t letters = 0;
    std::uint64_t consumers = 0;
    std::uint64_t delayed = 0;
    /// Number of ids in the deduplication window.
    std::uint64_t ids = 0;

    bool operator==(const Counters&) const = default;
  };

  /// Sets the virtual host's queue limit.
  void limit_queues(std::optional<std::uint64_t> max) { max_queues_ = max; }

  /// Applies the operation and returns its expected outcome. Returns nullopt if the operation is
  /// inapplicable or its outcome is nondeterministic; the model must then be discarded.
  std::optional<Outcome> apply(const Operation& operation);

  /// Returns the deliveries caused by the last operation, in order for each consumer.
  const std::vector<Delivered>& delivered() const { return delivered_; }
  /// Returns the consumers whose queue the last operation deleted.
  const std::set<int>& ended() const { return ended_; }
  /// Returns the index in handles() of the delivery that the last operation settled or fetched.
  std::size_t handle() const { return handle_; }
  const std::vector<Handle>& handles() const { return handles_; }
  /// Returns the position that the last cancelled message had among its queue's delayed messages.
  std::size_t cancelled() const { return cancelled_; }
  /// Returns true if the last operation produced an unroutable dead letter.
  bool lost_letters() const { return lost_letters_; }
  /// Returns the message bodies of the last publish.
  const std::vector<std::string>& published() const { return published_; }

  const std::map<std::string, ModelQueue>& queues() const { return queues_; }
  const ModelTopology& topology() const { return topology_; }
  const std::map<std::string, SetPolicy>& policies() const { return policies_; }
  Counters counters(const ModelQueue& queue) const;
  bool has_dead_letter_exchanges() const;

 private:
  std::optional<Outcome> perform(const DeclareExchange& op);
  std::optional<Outcome> perform(const DeleteExchange& op);
  std::optional<Outcome> perform(const DeclareQueue& op);
  std::optional<Outcome> perform(const DeleteQueue& op);
  std::optional<Outcome> perform(const Purge& op);
  std::optional<Outcome> perform(const Bind& op);
  std::optional<Outcome> perform(const Publish& op);
  std::optional<Outcome> perform(const Get& op);
  std::optional<Outcome> perform(const Consume& op);
  std::optional<Outcome> perform(const Cancel& op);
  std::optional<Outcome> perform(const Settle& op);
  std::optional<Outcome> perform(const Browse& op);
  std::optional<Outcome> perform(const CancelDelayed& op);
  std::optional<Outcome> perform(const SetPolicy& op);
  std::optional<Outcome> perform(const DeletePolicy& op);
  std::optional<Outcome> perform(const Reopen& op);
  std::optional<Outcome> perform(const Restart& op);

  std::set<ErrorCode> access_errors(const std::string& queue, int session) const;
  std::string publish_one(const Publish& op, const std::set<std::string>& targets,
                          const ObservedMessage& message, bool first);
  /// Returns the merged settings of all policies that match `name`.
  Table policy_settings(const std::string& name, const std::string& kind) const;
  /// Recomputes the effective settings from policies and declared arguments.
  void apply_policies();
  std::set<ErrorCode> declare_errors(const DeclareQueue& wanted) const;
  void delete_queue(const std::string& name);
  void end_session(int session);
  void crash_nodes();

  /// Applies deliveries, expiry, length limits and dead-lettering until nothing changes.
  void run_until_stable();
  bool dispatch(ModelQueue& queue);
  bool enqueue_due(ModelQueue& queue);
  bool end_backoffs(ModelQueue& queue);
  bool expire(ModelQueue& queue);
  bool enforce_max_length(ModelQueue& queue);
  bool forward(ModelQueue& source);
  /// Returns true if every target has the letter. `full` has the targets that refused an earlier
  /// one.
  bool forward_letter(const ModelQueue& source, int lane, ModelDeadLetter& letter,
                      std::set<std::uint64_t>& full);
  void choose_active(ModelQueue& queue) const;
  ModelConsumer* next_consumer(ModelQueue& queue);
  void deliver(ModelQueue& queue, std::size_t at, ModelConsumer& consumer);
  /// Returns an unsettled delivery from the message's group, or null if there is none.
  const Handle* holder_of(const ModelQueue& queue, const ModelMessage& message) const;
  /// Returns the consumer that should receive `message`, or null if the message must wait.
  bool is_blocked(const ModelQueue& queue, const ModelMessage& message) const;
  ModelConsumer* consumer_for(ModelQueue& queue, const ModelMessage& message);
  Handle& hold(ModelQueue& queue, ModelMessage message, int session);
  void dead_letter(ModelQueue& queue, ModelMessage message, const char* reason);
  /// Requeues a delivery. A positive `delay`, in milliseconds, overrides the queue's retry backoff.
  void requeue(Handle& handle, bool counts, int delay = 0, std::ptrdiff_t held_at_close = 0);
  ModelQueue* queue_of(const Handle& handle);
  ModelConsumer* consumer_of(const Handle& handle);
  /// Returns true if the last operation's outcome depends on the order of concurrent events.
  bool is_a_race() const;

  InjectedBug bug_;
  std::optional<std::uint64_t> max_queues_;
  ModelTopology topology_;
  std::map<std::string, ModelQueue> queues_;
  std::map<std::string, SetPolicy> policies_;
  std::vector<Handle> handles_;
  std::uint64_t next_id_ = 1;
  std::uint64_t publish_count_ = 0;

  // The remaining members describe the last operation.

  /// The operation's effects on one queue.
  struct Events {
    // Where the queue's incoming messages came from: a publish, elapsed delays or dead-lettering.
    std::set<std::string> sources;
    int arrived = 0;
    int requeued = 0;
    bool delivered = false;
    bool died = false;
  };
  std::map<std::string, Events> events_;
  std::vector<Delivered> delivered_;
  std::set<int> ended_;
  std::size_t handle_ = 0;
  std::size_t cancelled_ = 0;
  /// The queues whose effective arguments changed in the last apply_policies() call.
  std::set<std::string> changed_;
  bool alternates_changed_ = false;
  std::vector<std::string> published_;
  bool deleted_ = false;
  bool forwarded_ = false;
  bool lost_letters_ = false;
  bool nondeterministic_ = false;
};

}  // namespace segue::conformance
