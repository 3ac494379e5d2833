#include "client/protocol_call.h"

#include "client/admin_calls.h"

namespace segue::client {

Result<v1::Reply> call(Admin& admin, v1::Request request) {
  return wait<v1::Reply>(ConnectionCore::of(admin),
                         [&] { return call_async(admin, std::move(request)); });
}

std::future<Result<v1::Reply>> call_async(Admin& admin, v1::Request request) {
  return send_request<v1::Reply>(ConnectionCore::of(admin), std::move(request),
                                 [](const v1::Reply& reply) { return reply; });
}

}  // namespace segue::client
