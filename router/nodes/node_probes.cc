#include "router/nodes/node_probes.h"

#include <fmt/format.h>

#include <utility>

namespace segue::router {
namespace {

constexpr std::size_t kMaxOpenProbes = 128;

}  // namespace

void NodeProbes::set_connector(NodeLink::Options link, LinkConnector connect) {
  link_ = std::move(link);
  connect_ = std::move(connect);
}

void NodeProbes::check(const std::string& id, const std::string& endpoint, Callback callback) {
  if (!connect_ || checks_.size() == kMaxOpenProbes) {
    return callback(Status(Code::kShardUnavailable,
                           fmt::format("cannot check node {} now; add at most {} nodes at a time",
                                       id, kMaxOpenProbes)));
  }
  NodeLink::Options link = link_;
  link.node_id = id;
  link.endpoint = endpoint;
  checks_.push_back(
      {std::make_unique<NodeProbe>(std::move(link), connect_, time_.now), std::move(callback)});
}

void NodeProbes::poll(TimePoint now) {
  for (auto at = checks_.begin(); at != checks_.end();) {
    const auto current = at++;
    const auto reply = current->probe->poll(now);
    if (!reply.has_value()) continue;
    const Callback callback = std::move(current->callback);
    checks_.erase(current);
    callback(reply->is_ok() ? check_catalog(reply->value()) : reply->status());
  }
}

Status NodeProbes::check_catalog(const v1::PeerHelloOk& hello) const {
  const CatalogPosition remote{hello.catalog_id(), CatalogIndex(hello.catalog_index()),
                               hello.catalog_epoch()};
  // Accept a node that is ahead of this router in the same catalog. It already follows the leader.
  if (remote.index > catalog_.index() ? remote.fits(catalog_.position())
                                      : catalog_.contains(remote)) {
    return {};
  }
  return Status(Code::kPreconditionFailed,
                fmt::format("node {} has the data of another cluster; move away its data "
                            "directory and the .started file beside it, and start it with a "
                            "configuration that lists this cluster's nodes",
                            hello.node_id()));
}

}  // namespace segue::router
