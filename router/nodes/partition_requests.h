#pragma once

#include "router/nodes/node_requests.h"

namespace segue::router {

/// Sends a request about a partitioned queue to the queue itself and to its partitions, and
/// combines the replies into one. Acts like NodeRequests::send() otherwise.
///
/// A status succeeds if any of them answers, and is `available` if all do. The positions of a
/// browse have the partition in their 7 highest bits, and are valid until the next resize. See
/// v1::Browse.partition.
void send_to_partitions(NodeRequests& requests, ShardRoutes& routes,
                        const v1::QueueDefinition& queue, const v1::QueueRequest& request,
                        CatalogIndex required_index, NodeRequests::Options options,
                        NodeRequests::Callback callback);

/// Passes each RateUse in `events` on to the other nodes that have partitions of its queue.
void relay_rate_use(const CatalogState& catalog, ShardRoutes& routes, const Node& sender,
                    const v1::ConsumerEvents& events);

}  // namespace segue::router
