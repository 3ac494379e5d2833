#pragma once

#include "common/base/status.h"
#include "segue/v1/types.pb.h"

namespace segue::router {

/// Adds the keys in the headers CC and BCC to `extra_routing_keys`, in that order. The caller must
/// then remove BCC. Returns PRECONDITION_FAILED if one of the headers is not an array.
Status read_extra_keys(v1::MessageHeader& header);

}  // namespace segue::router
