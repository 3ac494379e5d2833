#include "router/protocols/amqp10/link.h"

#include "router/protocols/amqp10/errors.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp10 {

Result<Attach> Attach::parse(const Value& performative) {
  Composite fields(performative);
  const bool receives = fields.flag(2);
  const Value& node = fields[receives ? 5 : 6];
  // A transaction's coordinator has other fields than a target.
  Composite terminus(node.descriptor() == Descriptor::kCoordinator ? Value() : node);
  const Attach attach{
      .name = fields.bytes(0),
      .handle = fields.required_number(1),
      .client_receives = receives,
      .settle_mode = static_cast<std::uint8_t>(std::min(fields.number(3).value_or(2), 2u)),
      .receiver_settle_mode = static_cast<std::uint8_t>(std::min(fields.number(4).value_or(0), 1u)),
      .node = node,
      .client_node = fields[receives ? 6 : 5],
      .address = terminus.bytes(0),
      .is_dynamic = terminus.flag(4),
      .is_resumed = !fields[7].elements().at_end() || fields.flag(8),
      .delivery_count = fields.number(9).value_or(0),
      .max_message_bytes = fields[10].is_unsigned() ? fields[10].number() : 0,
      .properties = fields.expect(13, Value::Type::kMap)};
  if (!fields.ok() || !terminus.ok()) return malformed("attach frame");
  return attach;
}

Result<rabbitmq::Address> Attach::parsed_address() const {
  Result<rabbitmq::Address> parsed = rabbitmq::parse_address(address);
  if (!parsed) return Status(kInvalidField, parsed.status().message());
  return parsed;
}

bool Attach::wants(std::string_view capability) const {
  const Value capabilities = Composite(node)[client_receives ? 10 : 6];
  bool found = capabilities.bytes() == capability;
  for (Value::Elements each = capabilities.elements(); !found && !each.at_end();)
    found = each.next().bytes() == capability;
  return found;
}

Link::Link(Context& context, Channel& channel, const Attach& attach)
    : context_(context),
      channel_(channel),
      handle_(attach.handle),
      is_pre_settled_(attach.settle_mode == 1),
      name_(attach.name),
      client_receives_(attach.client_receives),
      settle_mode_(attach.settle_mode),
      receiver_settle_mode_(attach.receiver_settle_mode),
      is_dynamic_(attach.is_dynamic) {
  Encoder(termini_.emplace()).copy(attach.node).copy(attach.client_node);
}

std::uint64_t Link::memory_bytes() const {
  constexpr std::uint64_t kLinkBytes = 1024;
  return kLinkBytes + name_.size() + (termini_ ? termini_->size() : 0);
}

// ---- attaching

void Link::accept(std::string_view queue) {
  if (is_closing()) return;
  write_attach(/*is_refused=*/false, queue);
  state_ = State::kAttached;
  wake();
}

void Link::write_attach(bool is_refused, std::string_view queue) {
  const std::string termini = *std::exchange(termini_, std::nullopt);
  Reader reader(termini);
  const Value node = Value::read(reader);
  const Value client_node = Value::read(reader);
  const auto append_node = [&](Encoder& fields) {
    if (is_refused) return void(fields.null());
    // A missing target is the anonymous relay, but the client would take it for a refusal.
    if (node.is_null()) return void(fields.described(Descriptor::kTarget).list([] {}));
    if (!is_dynamic_) return void(fields.copy(node));
    fields.described(node.descriptor()).list([&] {
      Value::Elements requested = node.elements();
      requested.next();
      fields.string(rabbitmq::queue_address(queue));
      while (!requested.at_end()) fields.copy(requested.next());
    });
  };
  context_.output.frame(channel_.number(), Descriptor::kAttach, [&](Encoder& fields) {
    fields.string(name_).uint(handle_).boolean(/*role: receiver*/ !client_receives_);
    // The broker settles first, and never mixes settled and unsettled deliveries.
    fields.ubyte(client_receives_ ? is_pre_settled_ : settle_mode_);
    // Nothing is left to settle on a pre-settled link, so the client's mode is as good as any.
    fields.ubyte(client_receives_ && is_pre_settled_ ? receiver_settle_mode_ : 0);
    if (client_receives_) {
      append_node(fields);
      fields.copy(client_node).null().null().uint(/*initial delivery count*/ 0);
    } else {
      append_node(fields.copy(client_node));
      fields.null().null().null().ulong(context_.services.config.limits.max_message_bytes);
    }
  });
}

void Link::declare_dynamic_queue(std::function<void(const std::string&)> next) {
  v1::Request declare;
  declare.mutable_queue_declare()->set_exclusive(true);
  request(std::move(declare), [this, next = std::move(next)](const v1::Reply& reply) {
    dynamic_queue_ = reply.queue_declare_ok().name();
    if (!fails_with(reply) && !is_closing()) next(dynamic_queue_);
  });
}

// ---- requests

void Link::request(v1::Request message, OnReply on_reply) {
  begin_operation();
  context_.requests.send(std::move(message),
                         [this, next = std::move(on_reply)](v1::Reply& reply, const SharedBytes&) {
                           end_operation();
                           if (next) next(reply);
                         });
}

void Link::end_operation() {
  --operations_;
  wake();
}

bool Link::fails_with(const v1::Reply& reply) {
  if (reply.has_error()) fail(rabbitmq::translate_error(reply.error(), context_.vhost));
  return reply.has_error();
}

// ---- detaching

void Link::begin_closing(bool in_order) {
  if (!is_closing()) {
    state_ = State::kClosing;
    closes_in_order_ = in_order;
  }
  has_abandoned_message_ |= channel_.is_sending(handle_);
  channel_.abandon(handle_);
  wake();
}

void Link::on_detach(bool closed, bool has_error) {
  is_released_ = true;
  reports_closed_ = closed;
  begin_closing(!has_error);
}

void Link::fail(Status error) {
  // An error of a pre-settled publish may come after the client's detach, and must still be
  // reported.
  if (!error_.is_ok() || state_ == State::kDetached) return;
  if (error.code() == Code::kAccessRefused) channel_.fail(error);
  error_ = std::move(error);
  begin_closing(/*in_order=*/false);
}

void Link::stop(bool in_order) {
  is_released_ = is_stopped_ = true;
  begin_closing(in_order);
}

void Link::run() {
  if (is_attached()) advance();
  if (state_ != State::kClosing || operations_ > 0 || wind_down() == Step::kRetryLater) return;
  if (!dynamic_queue_.empty()) {
    v1::Request deletion;
    deletion.mutable_queue_delete()->set_name(std::exchange(dynamic_queue_, {}));
    return request(std::move(deletion), nullptr);
  }
  state_ = State::kDetached;
  if (is_stopped_ && !error_.is_ok() && !termini_) channel_.fail(error_);
  if (is_stopped_ || channel_.failure) return;
  if (termini_) write_attach(/*is_refused=*/true, {});
  context_.output.frame(channel_.number(), Descriptor::kDetach, [&](Encoder& fields) {
    append_error(fields.uint(handle_).boolean(reports_closed_), error_);
  });
}

}  // namespace segue::router::amqp10
