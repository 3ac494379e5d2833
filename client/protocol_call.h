#pragma once

// Sends any request of the client protocol. The CLI uses this for the operator's requests, which
// Admin does not wrap. The header is not installed, so applications do not depend on protobuf.

#include <functional>
#include <future>

#include "common/protocol/listing.h"
#include "segue/admin.h"
#include "segue/result.h"
#include "segue/v1/client.pb.h"

namespace segue::client {

/// Sends `request` on the connection of `admin` and waits for the reply. A reply that carries an
/// error is returned as that error. Timeouts and resending work as they do for Admin's own calls.
Result<v1::Reply> call(Admin& admin, v1::Request request);
/// Like call(), but returns at once, so that many requests can be in flight.
std::future<Result<v1::Reply>> call_async(Admin& admin, v1::Request request);

/// Runs `list`, which uses the functions of common/protocol/listing.h, on the connection of
/// `admin`. Returns the error of the request that failed, if any. Requires that the visitors return
/// no error.
Status run_listing(Admin& admin, const std::function<segue::Status(RequestSender&)>& list);

}  // namespace segue::client
