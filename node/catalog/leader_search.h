#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "common/catalog/membership.h"
#include "common/zmq/node_probe.h"

namespace segue::node {

/// Finds out whether this node has missed a handover of the catalog leadership, by asking other
/// nodes in turn for their catalog term. Reactor thread only.
class LeaderSearch {
 public:
  /// `link` is a template without the node's id and endpoint. `catalog` must outlive this object.
  LeaderSearch(NodeLink::Options link, LinkConnector connect, const CatalogState& catalog)
      : link_(std::move(link)), connect_(std::move(connect)), catalog_(catalog) {}

  /// Asks the next of `nodes`, at most four times per heartbeat interval.
  void ask_next(const EndpointMap& nodes, TimePoint now);
  /// Reads the replies. Returns true if one of them had a higher term than the local catalog.
  bool poll(TimePoint now);
  /// Returns a node that knows of a handover that the local catalog lacks, or an empty string.
  std::string newer_node() const;

 private:
  const NodeLink::Options link_;
  const LinkConnector connect_;
  const CatalogState& catalog_;
  std::map<std::string, NodeProbe> probes_;  // by node id
  std::string last_asked_;
  TimePoint next_probe_{};
  std::string found_node_;
  std::uint64_t found_term_ = 0;
};

}  // namespace segue::node
