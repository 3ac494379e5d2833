#pragma once

#include <string>

#include "segue/v1/client.pb.h"

namespace segue::cli {

/// Formats the part of `segue status` that lists the queues that need attention.
std::string attention_text(const v1::ListAttentionOk& attention);

}  // namespace segue::cli
