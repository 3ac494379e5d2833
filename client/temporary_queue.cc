#include "client/temporary_queue.h"

#include "client/wire/convert.h"

namespace segue::client {

TemporaryQueue::TemporaryQueue(const std::string& exchange,
                               const ExchangeSubscription& subscription)
    : keys_(subscription.keys) {
  declare_.set_exclusive(true);
  to_wire(subscription.queue_arguments, declare_.mutable_arguments());
  bind_.set_exchange(exchange);
  to_wire(subscription.arguments, bind_.mutable_arguments());
}

std::optional<v1::Request> TemporaryQueue::next_request() const {
  v1::Request request;
  if (name_.empty()) {
    *request.mutable_queue_declare() = declare_;
    return request;
  }
  if (!is_binding()) return std::nullopt;
  v1::Bind& bind = *request.mutable_bind() = bind_;
  bind.set_queue(name_);
  bind.set_routing_key(keys_[bound_keys_]);
  return request;
}

void TemporaryQueue::on_reply(const v1::Reply& reply) {
  if (name_.empty()) {
    name_ = reply.queue_declare_ok().name();
  } else {
    ++bound_keys_;
  }
}

void TemporaryQueue::reset() {
  name_.clear();
  bound_keys_ = 0;
}

}  // namespace segue::client
