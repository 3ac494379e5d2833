#include "tests/conformance/shared_cluster.h"

#include <future>
#include <vector>

namespace segue::conformance {

bool SharedCluster::start() {
  cluster_.start_all();
  connection_ = std::make_unique<client::Connection>(connect("arena"));
  for (int i = 0; queues_.size() < cluster_.node_ids().size(); ++i) {
    const std::string name = "arena-" + std::to_string(i);
    const auto declared = admin().declare_queue(name);
    if (!declared) return false;
    queues_.emplace(declared->node, name);
  }
  return true;
}

client::Connection SharedCluster::connect(const std::string& name, const std::string& vhost) const {
  client::ConnectionOptions options = cluster_.connection_options(name);
  options.vhost = vhost;
  options.close_timeout = std::chrono::seconds(1);
  return client::Connection::open(std::move(options)).value();
}

client::Status SharedCluster::sync_catalogs() {
  // Update one queue on each node. An update returns only after the queue's node has applied it,
  // and therefore all earlier catalog changes too.
  client::QueueOptions options;
  options.update = true;
  options.arguments = {{"x-max-length", 1 + ++changes_}, {"x-overflow", "drop-head"}};
  std::vector<std::future<client::Result<client::DeclaredQueue>>> replies;
  for (const auto& [node, name] : queues_) {
    replies.push_back(admin().declare_queue_async(name, options));
  }
  client::Status all;
  for (auto& reply : replies) {
    if (const auto declared = reply.get(); !declared) all = declared.error();
  }
  return all;
}

client::Status SharedCluster::sync_logs() {
  // Each node has one WAL, so a confirm implies that all earlier records are synced.
  client::Status all;
  for (const auto& [node, name] : queues_) {
    auto confirmed =
        connection_->publisher().publish_confirmed(client::Message::to_queue(name, "sync")).get();
    if (!confirmed) all = confirmed.error();
    if (const auto purged = admin().purge_queue(name); !purged) all = purged.error();
  }
  return all;
}

}  // namespace segue::conformance
