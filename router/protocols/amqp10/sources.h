#pragma once

#include "router/protocols/amqp10/link.h"

namespace segue::router::amqp10 {

/// Returns true if a receiver asks for a dynamic queue for direct replies.
bool wants_reply_queue(const Attach& attach);

/// Converts a receiver's filters and link properties to consumer arguments. Returns NOT_IMPLEMENTED
/// for a filter or a distribution mode that Segue lacks, because ignoring it would take messages
/// that the receiver does not want. `is_stream` describes the receiver's queue.
Status read_source_options(const Attach& attach, bool is_stream, v1::Consume& consume);

}  // namespace segue::router::amqp10
