#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/protocol/message_batch.h"

namespace segue::router {

/// Returns a copy of `batch` with `reply_to` set in the selected headers. `headers` holds indexes
/// into batch.distinct_headers(). The copy shares the message bodies.
Result<MessageBatchPtr> with_reply_to(const MessageBatch& batch,
                                      const std::vector<std::size_t>& headers,
                                      const std::string& reply_to);

}  // namespace segue::router
