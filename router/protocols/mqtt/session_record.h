#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "router/protocols/mqtt/courier.h"

namespace segue::router::mqtt {

/// Stores the open exchanges of a kept session, so that any router can continue them. Does nothing
/// for other sessions. Not thread-safe.
///
/// It works like a write-ahead log with group commit. After require_save(), the connection finishes
/// its turn, but neither its packets nor its publishes leave the router until the record is
/// durable.
class SessionRecord {
 public:
  using Describe = std::function<void(v1::MqttSessionRecord&)>;

  /// `describe` adds the connection's current exchanges to a record.
  SessionRecord(Context& context, Describe describe)
      : context_(context), describe_(std::move(describe)) {}

  /// Enables the record for the session in this queue, unless its id is 0. If the session
  /// `is_resumed`, first reads the stored record. Passes it to `done`, or fails the connection.
  void open(std::uint64_t queue_id, bool is_resumed,
            std::function<void(const v1::MqttSessionRecord&)> done);

  /// Reports a change on which the connection's further output depends.
  void require_save();
  /// Reports a change whose loss causes at most a repeated packet. It is saved within a second.
  void save_later();
  /// Saves the record as soon as possible, if it differs from the stored one.
  void save_now() { due_at_ = enabled() ? TimePoint{} : TimePoint::max(); }

  /// Handles the end of a write.
  void poll();
  /// Starts a write if one is due. Call after reading all available packets.
  void write();
  TimePoint next_timer() const { return courier_ ? TimePoint::max() : due_at_; }

  /// Returns true if the output must be held back.
  bool holds_output() const { return required_ > saved_; }
  /// Returns true if the connection must not make further changes, so that its output is released.
  bool holds_input() const { return holds_output() && courier_ != nullptr; }
  /// Returns true if the output will never be released.
  bool has_failed() const { return holds_output() && !enabled(); }
  /// Returns true if nothing is left to write.
  bool idle() const { return courier_ == nullptr && due_at_ == TimePoint::max(); }

 private:
  /// A connection that starts before the queue of records exists fences nobody. So if that queue
  /// was missing, the first write counts only if no newer connection has the session afterwards.
  enum class Ownership { kCertain, kInDoubt, kChecking };

  bool enabled() const { return queue_id_ != 0; }
  void start_write(std::string key, std::string value);
  /// Holds back the publishes and the output while holds_output() is true.
  void update_hold();
  void read();
  void check_ownership();

  Context& context_;
  const Describe describe_;
  std::function<void(const v1::MqttSessionRecord&)> on_read_;
  std::uint64_t queue_id_ = 0;
  std::uint64_t epoch_ = 0;
  std::uint64_t writes_ = 0;
  Ownership ownership_ = Ownership::kCertain;
  /// These count the calls of require_save(): all, those in the current write, and the durable
  /// ones.
  std::uint64_t required_ = 0;
  std::uint64_t writing_ = 0;
  std::uint64_t saved_ = 0;
  TimePoint due_at_ = TimePoint::max();
  std::string stored_;  // the serialized record, or empty if there is none
  std::unique_ptr<Courier> courier_;
};

}  // namespace segue::router::mqtt
