#pragma once

#include <functional>
#include <future>
#include <memory>
#include <type_traits>
#include <utility>

#include "client/connection_core.h"
#include "segue/admin.h"
#include "segue/result.h"
#include "segue/v1/client.pb.h"

namespace segue::client {

// Helpers that implement Admin's operations as requests and replies.

/// Sends `request` and converts the reply to a T.
template <typename T, typename Convert>
// NOLINTNEXTLINE(performance-unnecessary-value-param): `request` is moved
std::future<Result<T>> send_request(ConnectionCore& core, v1::Request request, Convert convert) {
  auto promise = std::make_shared<std::promise<Result<T>>>();
  std::future<Result<T>> future = promise->get_future();
  core.request(std::move(request), core.admin_timeout(),
               [promise, convert](const Result<v1::Reply>& reply, const SharedBytes&) {
                 if (!reply) {
                   promise->set_value(reply.error());
                 } else if constexpr (std::is_void_v<T>) {
                   (void)convert;  // the reply has no payload
                   promise->set_value({});
                 } else {
                   promise->set_value(std::invoke(convert, *reply));
                 }
               });
  return future;
}

/// Returns a future that already holds `error`.
template <typename T>
std::future<Result<T>> failed_future(const Error& error) {
  std::promise<Result<T>> promise;
  promise.set_value(error);
  return promise.get_future();
}

inline std::future<Status> send_request(ConnectionCore& core, v1::Request request) {
  return send_request<void>(core, std::move(request), nullptr);
}

/// Runs `call`, which returns a future, and waits for its result. Fails on the I/O thread, which
/// would deadlock waiting for a reply that only that thread can read.
template <typename T, typename Call>
Result<T> wait(Call call) {
  if (IoThread::is_current()) {
    return Error{
        ErrorCode::kNotAllowed,
        {},
        "cannot block on the I/O thread; use the _async form of this call, or another thread"};
  }
  return call().get();
}

/// Sends `request`, waits for the reply and converts it to a T.
template <typename T = void, typename Convert = std::nullptr_t>
Result<T> fetch(Admin& admin, v1::Request request, Convert convert = nullptr) {
  ConnectionCore& core = ConnectionCore::of(admin);
  return wait<T>([&] { return send_request<T>(core, std::move(request), convert); });
}

}  // namespace segue::client
