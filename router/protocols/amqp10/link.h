#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "router/protocols/amqp10/channel.h"

namespace segue::router::amqp10 {

/// The fields of a client's attach frame. They are valid while the frame is.
struct Attach {
  /// Returns kDecodeError if a field has the wrong type.
  static Result<Attach> parse(const Value& performative);
  /// Parses `address`. Returns kInvalidField if it is invalid.
  Result<rabbitmq::Address> parsed_address() const;
  /// Returns true if `node` lists the capability.
  bool wants(std::string_view capability) const;

  std::string_view name;
  std::uint32_t handle;
  bool client_receives;
  /// 0 for unsettled, 1 for settled, and 2 for mixed.
  std::uint8_t settle_mode;
  /// 0 if the receiver settles first, and 1 if it settles second.
  std::uint8_t receiver_settle_mode;
  /// The terminus at the broker and at the client. Either is a source or a target.
  Value node;
  Value client_node;
  std::string_view address;  // of `node`
  bool is_dynamic;           // the client asks for a new queue as `node`
  bool is_resumed;           // the client remembers unsettled deliveries of the link
  std::uint32_t delivery_count;
  std::uint64_t max_message_bytes;  // 0 means no limit
  Value properties;
};

/// The fields of a client's flow frame that describe a link.
struct LinkFlow {
  std::optional<std::uint32_t> delivery_count;
  std::optional<std::uint32_t> credit;
  bool drain;
  bool echo;
};

/// The broker's end of a link: attaching, detaching, and a dynamic queue. A subclass adds the
/// transfers. Frames and events only record their data and make the link runnable, and run() does
/// the remaining work. Not thread-safe.
class Link {
 public:
  /// The references must outlive this object.
  Link(Context& context, Channel& channel, const Attach& attach);
  virtual ~Link() = default;
  Link(const Link&) = delete;
  Link& operator=(const Link&) = delete;

  /// Checks the link's node, and calls accept() now or later. An error refuses the link.
  virtual Status start(const Attach& attach) = 0;
  virtual void on_flow(const LinkFlow& flow) = 0;
  /// Takes a transfer frame. An error detaches the link.
  virtual Status on_transfer(Composite& fields, std::string_view payload) = 0;
  /// Called with the `start` of the payload of a transfer frame that is still incomplete.
  virtual void on_transfer_start(Composite& /*fields*/, std::string_view /*start*/,
                                 std::size_t /*frame_bytes*/) {}
  /// `closed` is the frame's field, which the answer repeats.
  void on_detach(bool closed, bool has_error);
  /// Detaches the link with `error`, unless it is already closing. As in RabbitMQ, a missing
  /// permission ends the whole session.
  void fail(Status error);
  /// Closes the link without a detach frame, because its session or connection ends. `in_order` is
  /// true if the client has asked for that without an error.
  void stop(bool in_order);
  void run();

  const std::string& name() const { return name_; }
  bool is_attached() const { return state_ == State::kAttached; }
  /// Returns true from the client's detach frame on. The client may then reuse the handle.
  bool is_released() const { return is_released_; }
  /// Returns true if the link can be destroyed.
  bool is_finished() const { return state_ == State::kDetached && is_released_; }
  virtual std::uint64_t memory_bytes() const;
  /// Adds the link's consumers and unconfirmed publishes.
  virtual void describe(v1::ChannelDescription& /*session*/) const {}

 protected:
  using OnReply = std::function<void(v1::Reply&)>;

  LinkId id() const { return static_cast<LinkId>(channel_.number() << 8 | handle_); }
  void wake() { (runs_last() ? context_.runnable_last : context_.runnable).push(id()); }
  bool is_closing() const { return state_ >= State::kClosing; }
  /// Returns true if the link is closing at its client's request, and without an error.
  bool closes_in_order() const { return closes_in_order_; }
  /// Returns true if the link began to close before the last frame of a message was written.
  bool has_abandoned_message() const { return has_abandoned_message_; }
  /// Answers the attach frame, unless the link is closing. A dynamic node gets the address of
  /// `queue`.
  void accept(std::string_view queue = {});
  /// Sends a request. The link runs after `on_reply`, and is not detached before that.
  void request(v1::Request message, OnReply on_reply);
  /// Call these before and after an asynchronous operation, other than request(), whose callback
  /// uses the link. The link is not detached in between, so the callback finds it alive.
  void begin_operation() { ++operations_; }
  void end_operation();
  /// Returns true, after detaching the link, if the reply has an error.
  bool fails_with(const v1::Reply& reply);
  /// Declares an exclusive queue, which is deleted with the link, and passes its name to `next`.
  void declare_dynamic_queue(std::function<void(const std::string&)> next);

  /// Does the work of an attached link.
  virtual void advance() = 0;
  /// Continues to close the link, whenever no operation is pending. Returns kDone once the detach
  /// frame may be sent.
  virtual Step wind_down() = 0;
  /// See Context::runnable_last.
  virtual bool runs_last() const { return false; }

  Context& context_;
  Channel& channel_;
  const std::uint32_t handle_;
  const bool is_pre_settled_;

 private:
  enum class State { kAttaching, kAttached, kClosing, kDetached };

  void begin_closing(bool in_order);
  /// A refused link has no terminus at the broker.
  void write_attach(bool is_refused, std::string_view queue);

  const std::string name_;
  const bool client_receives_;
  const std::uint8_t settle_mode_;
  const std::uint8_t receiver_settle_mode_;
  const bool is_dynamic_;
  /// The encoded Attach::node and Attach::client_node, until the attach frame has been answered.
  std::optional<std::string> termini_;
  State state_ = State::kAttaching;
  Status error_;
  std::uint32_t operations_ = 0;
  std::string dynamic_queue_;
  bool is_released_ = false;
  bool is_stopped_ = false;
  bool closes_in_order_ = false;
  bool has_abandoned_message_ = false;
  bool reports_closed_ = true;
};

}  // namespace segue::router::amqp10
