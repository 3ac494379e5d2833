#pragma once

#include <optional>
#include <string>

#include "common/catalog/catalog_state.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// Replaces `holder` with `consumer`, if that explains the queue's backlog better: it waits for its
/// router's memory, or else has held messages for a longer time.
void add_holder(const v1::ConsumerDescription& consumer, v1::ConsumerDescription& holder);

/// Names the most likely cause of a queue's backlog. `holder` is the result of add_holder() for all
/// routers, and has no session if the user may not see it.
v1::Diagnosis diagnose(const v1::QueueDescription& queue, const v1::ConsumerDescription& holder);

/// Returns how urgently a queue with this diagnosis needs attention, where 0 is the most urgent.
/// Returns nullopt if its backlog is brief or intended.
std::optional<int> attention_rank(const v1::QueueDescription& queue, v1::Diagnosis::Cause cause);

/// Removes the nodes' reports on draining partitions from `queue`, and returns one of them. Prefers
/// a message that a consumer holds.
std::optional<v1::ResizeBlocker> take_resize_blocker(v1::QueueDescription& queue);
/// Returns true if an old partition has many messages, and has not reported its keys.
bool delays_all_keys(const CatalogState& catalog, const v1::QueueDescription& queue);
/// Adds a sentence that names the key and the consumer for which a resize waits. `consumer` is
/// empty if the user may not see it. `all_keys` is the result of delays_all_keys().
void explain_resize(const v1::ResizeBlocker& blocker, const v1::ConsumerDescription& consumer,
                    bool all_keys, v1::Diagnosis& diagnosis);

/// Adds a sentence to the queue's diagnosis that names its oldest unsettled delivery, unless that
/// is very young. `holder` is empty if the user may not see it.
void explain_oldest_delivery(const v1::ConsumerDescription& holder, v1::QueueDescription& queue);

/// Adds a sentence to the queue's diagnosis that names the message, if it may still be there.
void explain_oversized_header(const v1::OversizedHeader& header, v1::QueueDescription& queue);
/// Adds a sentence to the queue's diagnosis if its deduplication window is shorter than it should
/// be.
void explain_deduplication(v1::QueueDescription& queue);

/// Sums each key's messages over the partitions, and keeps the five largest in `busiest_keys`.
void rank_keys(v1::QueueDescription& queue);

}  // namespace segue::router
