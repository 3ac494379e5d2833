#pragma once

// Sends requests of the client protocol as protobuf, and returns the replies that client.proto
// documents. The CLI uses this for the operator's requests, which Admin does not wrap. The header
// is not installed, so applications do not depend on protobuf.

#include <functional>
#include <future>
#include <set>
#include <string>
#include <vector>

#include "common/proto_helpers/listing.h"
#include "segue/admin.h"
#include "segue/result.h"
#include "segue/v1/client.pb.h"

namespace segue::client {

/// Sends `request` on the connection of `admin` and waits for the reply. A reply that carries an
/// error is returned as that error. Timeouts and resending work as they do for Admin's own calls.
Result<v1::Reply> call(Admin& admin, v1::Request request);
/// Like call(), and stores the message bodies that come with the reply in `bodies`.
Result<v1::Reply> call(Admin& admin, v1::Request request, std::string& bodies);
/// Like call(), but returns at once, so that many requests can be in flight.
std::future<Result<v1::Reply>> call_async(Admin& admin, v1::Request request);

/// Like Publisher::publish() on the connection of `admin`, but takes a serialized MessageHeader.
Result<std::uint64_t> publish_serialized(Admin& admin, std::string_view header,
                                         std::string_view body);

/// Runs `list`, which uses the functions of common/proto_helpers/listing.h, on the connection of
/// `admin`. Returns the error of the request that failed, if any. Requires that the visitors return
/// no error. Adds the routers that did not answer to `missing_routers`, unless that is null.
Status run_listing(Admin& admin, const std::function<segue::Status(RequestSender&)>& list,
                   std::set<std::string>* missing_routers = nullptr);

/// Returns the state of the routers, nodes and shards, as seen by the connected router.
Result<v1::ClusterStatusOk> cluster_status(Admin& admin);
/// Like cluster_status(), but also asks the nodes for shard sizes and the progress of moves.
Result<v1::ClusterStatusOk> shard_status(Admin& admin);

/// Applies all parts of `change` or none, and returns the moves that it needs. The moves run in the
/// background and survive restarts; shard_status() shows their progress. Safe to repeat.
///
/// Fails with PRECONDITION_FAILED if the change is unsafe, RESOURCE_ERROR if a target lacks disk
/// space, and SHARD_UNAVAILABLE if a node to add, or a node of a new move, is down.
Result<v1::ClusterChangeOk> change_cluster(Admin& admin, const v1::ClusterChange& change);
/// Adds the admission of a node, or the move of a shard, to `change`.
void add_node(v1::ClusterChange& change, const std::string& id, const std::string& endpoint);
void add_move(v1::ClusterChange& change, std::uint32_t shard, const std::string& target);

/// Queries or controls garbage collection on all nodes, or only for `queue` if one is given.
/// Returns one entry per node.
Result<std::vector<v1::GarbageDescription>> collect_garbage(Admin& admin,
                                                            v1::CollectGarbage::Action action,
                                                            const std::string& queue = {});
/// Returns all segment files of a queue.
Result<v1::ListSegmentsOk> list_all_segments(Admin& admin, const std::string& queue);

}  // namespace segue::client
