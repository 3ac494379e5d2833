#include "client/protocol_call.h"

#include "client/admin_calls.h"

namespace segue::client {

Result<v1::Reply> call(Admin& admin, v1::Request request) {
  return fetch<v1::Reply>(admin, std::move(request), std::identity());
}

std::future<Result<v1::Reply>> call_async(Admin& admin, v1::Request request) {
  return send_request<v1::Reply>(ConnectionCore::of(admin), std::move(request), std::identity());
}

Status run_listing(Admin& admin, const std::function<segue::Status(RequestSender&)>& list) {
  // A segue::Status cannot express every error of the client library, so the original is kept.
  struct Adapter final : RequestSender {
    segue::Result<v1::Reply> request(const v1::Request& message) override {
      auto reply = call(*target, message);
      if (reply) return std::move(*reply);
      outcome = reply.error();
      return segue::Status(Code::kInternalError, reply.error().text);
    }
    Admin* target = nullptr;
    Status outcome;
  } sender;
  sender.target = &admin;
  const segue::Status listed = list(sender);
  SEGUE_CHECK(listed.is_ok() == sender.outcome.is_ok());
  return sender.outcome;
}

}  // namespace segue::client
