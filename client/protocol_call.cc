#include "client/protocol_call.h"

#include "client/admin_calls.h"

namespace segue::client {

Result<v1::Reply> call(Admin& admin, v1::Request request) {
  return fetch<v1::Reply>(admin, std::move(request), std::identity());
}

std::future<Result<v1::Reply>> call_async(Admin& admin, v1::Request request) {
  return send_request<v1::Reply>(ConnectionCore::of(admin), std::move(request), std::identity());
}

}  // namespace segue::client
