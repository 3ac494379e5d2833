#include "segue/publisher.h"

#include <utility>

#include "client/connection_core.h"
#include "client/wire/header_writer.h"

namespace segue::client {

Result<std::uint64_t> Publisher::publish(const PreparedHeader& header, std::string_view body) {
  if (core_.is_inherited()) return inherited_error();
  if (!header.status()) return header.status().error();
  return core_.window().publish(*header.wire(), body, !IoThread::is_current());
}

Result<std::uint64_t> Publisher::publish(const MessageHeader& header, std::string_view body) {
  if (core_.is_inherited()) return inherited_error();
  const Result<std::string> wire = serialize_header(header);
  if (!wire) return wire.error();
  return core_.window().publish(*wire, body, !IoThread::is_current());
}

Result<std::uint64_t> Publisher::publish(Message message) {
  return publish(std::move(message), nullptr);
}

Result<std::uint64_t> Publisher::publish(
    Message message, std::function<void(const Result<Confirmation>&)> on_settled) {
  if (core_.is_inherited()) return inherited_error();
  return core_.window().publish(std::move(message), std::move(on_settled), !IoThread::is_current());
}

std::future<Result<Confirmation>> Publisher::publish_confirmed(Message message) {
  auto promise = std::make_shared<std::promise<Result<Confirmation>>>();
  std::future<Result<Confirmation>> future = promise->get_future();
  if (core_.is_inherited()) {
    promise->set_value(inherited_error());
    return future;
  }
  PublishWindow& window = core_.window();
  JobScope* const job = JobScope::current(window);
  const Receipt receipt = job != nullptr ? std::make_shared<std::atomic<bool>>(false) : nullptr;
  const auto complete = [promise, receipt](const Result<Confirmation>& outcome) {
    if (receipt == nullptr) return promise->set_value(outcome);
    Result<Confirmation> watched = outcome;
    watched.state_.is_read = receipt;
    promise->set_value(watched);  // a move would mark the result as read
  };
  const Result<std::uint64_t> seq =
      window.publish(std::move(message), complete, !IoThread::is_current(), receipt);
  if (!seq) {
    if (job != nullptr) window.refuse(*job->publishes(), seq.error(), receipt);
    complete(seq.error());
  }
  return future;
}

Status Publisher::wait_for_confirms(std::chrono::milliseconds timeout) {
  if (core_.is_inherited()) return inherited_error();
  if (IoThread::is_current()) {
    return Error{ErrorCode::kNotAllowed, {}, "cannot wait for confirms on the I/O thread"};
  }
  return core_.window().wait_for_confirms(timeout);
}

void Publisher::on_confirm(std::function<void(const ConfirmEvent&)> handler) {
  if (!core_.is_inherited()) core_.window().set_on_confirm(std::move(handler));
}

void Publisher::on_return(std::function<void(const ReturnedMessage&)> handler) {
  if (!core_.is_inherited()) core_.window().set_on_return(std::move(handler));
}

std::uint64_t Publisher::unconfirmed() const {
  return core_.is_inherited() ? 0 : core_.window().unconfirmed();
}

std::uint64_t Publisher::confirmed_total() const {
  return core_.is_inherited() ? 0 : core_.window().confirmed_total();
}

std::uint64_t Publisher::rejected_total() const {
  return core_.is_inherited() ? 0 : core_.window().rejected_total();
}

std::uint64_t Publisher::next_seq() const {
  return core_.is_inherited() ? 0 : core_.window().next_seq();
}

const std::string& Publisher::producer_id() const {
  return core_.producer_id();
}

}  // namespace segue::client
