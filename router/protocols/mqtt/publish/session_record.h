#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "router/protocols/mqtt/publish/detached_publisher.h"

namespace segue::router::mqtt {

std::string record_key(const Client& client);
/// Returns the stored form of the session in the queue `queue_id`, which is empty without any
/// state.
std::string serialize_record(v1::MqttSessionRecord& record, std::uint64_t queue_id);
/// Returns the job that stores `value` under `key`, or removes the key if `value` is empty.
DetachedPublisher::Job record_write(const Client& client, std::uint64_t seq, std::string key,
                                    std::string value);

/// Stores the open exchanges of a kept session, so that any router can continue them. Does nothing
/// for other sessions. Not thread-safe.
///
/// It works like a write-ahead log with group commit. After require_save(), the connection finishes
/// its turn, but neither its packets nor its publishes leave the router until the record is
/// durable.
///
/// An earlier connection may still be writing when a session is resumed. So before its first write,
/// a connection stores its fence in the shard, and reads the record again.
class SessionRecord {
 public:
  using Describe = std::function<void(v1::MqttSessionRecord&)>;
  using OnRead = std::function<void(const v1::MqttSessionRecord&)>;

  /// `describe` adds the connection's current exchanges to a record. `on_late` receives the inbound
  /// exchanges that an earlier connection has added after open() had read the record.
  SessionRecord(Context& context, Describe describe, OnRead on_late)
      : context_(context), describe_(std::move(describe)), on_late_(std::move(on_late)) {}

  /// Enables the record for the session in this queue, unless its id is 0. If the session
  /// `is_resumed`, first reads the stored record. Passes it to `done`, or fails the connection.
  void open(std::uint64_t queue_id, bool is_resumed, OnRead done);
  /// Returns kDone if no earlier connection can add an exchange any more. Otherwise starts to
  /// ensure that, and pauses the input meanwhile.
  Step await_fence();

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
  TimePoint next_timer() const { return is_busy() ? TimePoint::max() : due_at_; }

  /// Returns true from require_save() until that change is durable. Meanwhile, the connection's
  /// outgoing packets and its publishes wait in the router.
  bool defers_output() const { return required_ > saved_; }
  /// Returns true if the connection must stop reading packets. Further changes would require
  /// another write, and so defer the output again.
  bool pauses_input() const { return is_busy() && (defers_output() || input_awaits_fence_); }
  /// Returns true if the output will never be released.
  bool has_failed() const { return defers_output() && !enabled(); }
  bool has_stored_will() const { return parse(stored_).has_will(); }
  /// Returns true if nothing is left to write.
  bool idle() const { return !is_busy() && due_at_ == TimePoint::max(); }

 private:
  /// The progress of storing this connection's fence.
  enum class Fencing { kNeeded, kWriting, kReading, kDone };

  bool enabled() const { return queue_id_ != 0; }
  bool is_busy() const { return writer_ != nullptr || fencing_ == Fencing::kReading; }
  void start_write(std::string key, std::string value);
  void end_write();
  /// Pauses the publishes and the output while defers_output() is true.
  void update_pause();
  /// Returns the request that reads the record.
  v1::Request read_request() const;
  /// Returns the record in a stored value, unless that belongs to an earlier session.
  v1::MqttSessionRecord parse(const std::string& value) const;
  void write_fence();
  void on_read_again(const v1::Reply& reply, const SharedBytes& body);
  void on_error(const Outcome& error);

  Context& context_;
  const Describe describe_;
  const OnRead on_late_;
  std::uint64_t queue_id_ = 0;
  std::uint64_t writes_ = 0;
  Fencing fencing_ = Fencing::kDone;
  bool input_awaits_fence_ = false;
  /// These count the calls of require_save(): all, those in the current write, and the durable
  /// ones.
  std::uint64_t required_ = 0;
  std::uint64_t writing_ = 0;
  std::uint64_t saved_ = 0;
  TimePoint due_at_ = TimePoint::max();
  std::string stored_;  // the serialized record, or empty if there is none
  std::unique_ptr<DetachedPublisher> writer_;
};

}  // namespace segue::router::mqtt
