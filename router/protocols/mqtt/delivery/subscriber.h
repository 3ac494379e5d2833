#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/names/mqtt_topics.h"
#include "router/protocols/mqtt/delivery/backlog.h"
#include "router/protocols/mqtt/delivery/retained_reader.h"
#include "router/protocols/mqtt/session/session_queue.h"
#include "router/protocols/mqtt/session/subscription_table.h"

namespace segue::router::mqtt {

/// Carries out SUBSCRIBE and UNSUBSCRIBE packets, one filter after the other. It skips each request
/// whose result the catalog already has, so a subscription can be repeated while the catalog has no
/// leader. That also lets it send the requests of many filters ahead, which then share a commit.
///
/// It also reviews the session's subscriptions when it is resumed, and when its user's rights
/// change. A review suspends those that the user may not have, and resumes the others. Not
/// thread-safe.
class Subscriber {
 public:
  Subscriber(Context& context, SessionQueue& queue, SubscriptionTable& table,
             RetainedReader& retained, Backlog& backlog)
      : context_(context), queue_(queue), table_(table), retained_(retained), backlog_(backlog) {}

  /// Starts a SUBSCRIBE or UNSUBSCRIBE. Requires idle().
  void start(Type type, Subscribe packet);
  /// Adds a further packet of the same type, whose changes then share their commits with the
  /// earlier ones. Requires has_room_to_join().
  void join(Subscribe packet);
  /// Returns true between start() and advance(), unless there are enough filters already.
  bool has_room_to_join() const;
  /// Loads and reviews the subscriptions of a resumed session. Calls `done`, or fails the
  /// connection. Requires idle().
  void resume(std::function<void()> done);
  /// Continues the current packet or review, or starts a review if one is due.
  void advance();
  bool idle() const { return job_ == nullptr; }
  /// Returns true if the table was up to date, also with the user's rights, at the last advance().
  bool allows_deliveries() const { return idle() && reviewed_rights_.has_value(); }
  /// Returns when advance() must check whether a right has returned.
  TimePoint next_timer() const { return check_rights_at_; }
  /// Adds the subscriptions, and the latest refusal.
  void describe(v1::MqttConnection& connection) const;
  /// Returns true if the session's queue or a shared subscription depends on the consumer.
  bool uses(std::uint64_t consumer) const {
    return consumer == queue_.consumer() || table_.find(consumer) != nullptr ||
           (!idle() && consumer == job_->consumer);
  }
  std::uint64_t memory_bytes() const { return idle() ? 0 : job_->bytes; }

 private:
  using Action = void (Subscriber::*)();
  struct Unanswered {
    std::uint16_t packet_id;
    // The indexes of the packet's filters.
    std::size_t begin;
    std::size_t end;
  };
  /// Consecutive packets of one type, or a review.
  struct Job {
    Type type;
    std::function<void()> on_reviewed = {};  // set only for a review, which has all filters
    std::vector<Subscribe::Entry> entries = {};
    std::deque<Unanswered> packets = {};
    /// The results of the filters that have ended, which makes its size the current filter's index.
    std::string reasons = {};
    Outcome error = {};          // the latest of the current packet
    std::uint64_t consumer = 0;  // of the current filter, if that is shared and new
    std::uint64_t bytes = 0;
    bool is_prepared = false;
    std::size_t sent_ahead = 0;  // the filters before this index need no send_ahead()
    bool has_new_queue = false;  // true if the current filter has created its shared queue
  };

  const Subscribe::Entry& entry() const { return job_->entries[job_->reasons.size()]; }
  /// Adds the bindings of the session's queue that the table does not have yet.
  /// Returns kRetryLater if the connection's turn has ended.
  Step load_bindings();
  /// Prepares a job for its first filter. Returns kRetryLater if that must wait.
  Step prepare();
  /// Returns false for a token and for an anonymous client, whose rights never change.
  bool has_catalog_user() const {
    return !context_.client.principal.name.empty() && context_.client.principal.token == nullptr;
  }
  void start_review_if_due();
  void review_filter();
  void suspend(const Outcome& cause);
  /// Sends the binds and unbinds of the next filters without waiting for each reply. A request that
  /// fails is repeated when the job reaches its filter.
  void send_ahead();
  void send_ahead(v1::Request message, std::function<void()> on_success = {});
  void unbind_ahead(const std::string& filter);
  std::string shared_queue() const { return shared_queue_name(entry().filter); }
  /// Returns true if the session has the permissions for a request.
  bool may_send(const v1::Request& message) const;
  /// Returns the first request of the current filter that the session has no permission for.
  std::optional<v1::Request> forbidden_request() const;
  /// Sends a request, and continues with `next` unless it fails.
  void request(v1::Request message, Action next);
  /// Binds the queue, unless the binding `exists` and the user may still create it.
  void bind(const v1::BindingDefinition& binding, bool exists, Action next);
  v1::BindingDefinition binding_of(const std::string& queue, std::string key) const;
  v1::BindingDefinition session_binding(const Subscribe::Entry& wanted) const;
  v1::BindingDefinition shared_binding() const;
  v1::Request shared_consume() const;
  void cancel(std::uint64_t consumer);

  // The steps of a subscription, in order. The first three are only for a shared one.
  void subscribe();
  void bind_shared_queue();
  void consume_shared_queue();
  void open_session_queue();
  void bind_session_queue();
  void add_subscription();
  /// Removes the bindings that the subscription no longer needs, and then ends the filter.
  void remove_bindings();

  void end_filter(const Outcome& outcome);
  /// Sends the SUBACK or UNSUBACK of the oldest packet. Requires a result for each of its filters.
  void answer();

  Context& context_;
  SessionQueue& queue_;
  SubscriptionTable& table_;
  RetainedReader& retained_;
  Backlog& backlog_;
  /// The highest binding number that load_bindings() has seen. Unset once it need not run again.
  std::optional<std::uint64_t> loaded_through_;
  std::unique_ptr<Job> job_;
  /// The Users::rights_hash() of the latest review. Unset while another review is due.
  std::optional<std::size_t> reviewed_rights_ = 0;
  TimePoint check_rights_at_ = TimePoint::max();
  /// True if a group could not be joined for another reason than the rights, such as a limit.
  bool retries_join_ = false;
  /// The latest filter that was refused, and the reason.
  std::unique_ptr<std::pair<std::string, std::string>> refusal_;
  bool sends_retained_ = false;  // for the current filter
};

}  // namespace segue::router::mqtt
