#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/protocol/message_batch.h"

namespace segue::router {

/// The batch, but its distinct headers of the numbers in `headers` have `reply_to`; the bodies are
/// the same bytes.
Result<MessageBatchPtr> with_reply_to(const MessageBatch& batch,
                                      const std::vector<std::size_t>& headers,
                                      const std::string& reply_to);

}  // namespace segue::router
