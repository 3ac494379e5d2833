#include "node/catalog/catalog_recovery.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "storage/io/posix_file_system.h"
#include "tests/fakes/process.h"

namespace segue::node {
namespace {

TEST(CatalogRecovery, NeverGivesStoredMessagesToAnotherQueue) {
  const TempDir directory;
  storage::PosixFileSystem files;
  SeededRandom random(1);
  NodeConfig node;
  node.id = "n2";
  node.data_dir = directory.path();
  CatalogStart start;
  start.highest_queue = QueueId(1);
  const auto install_queue_in = [&](const std::string& vhost) {
    v1::CatalogEntry entry;
    entry.set_index(1);
    v1::ClusterCreated& cluster = *entry.add_changes()->mutable_cluster_created();
    cluster.set_cluster("c");
    cluster.set_shard_count(1);
    entry.add_changes()->mutable_shard_assigned()->set_node(node.id);
    v1::QueueDefinition& queue = *entry.add_changes()->mutable_queue_created();
    queue.set_id(1);
    queue.set_vhost(vhost);
    queue.set_name("cards");
    FetchedCatalog source{"n1"};
    source.state.apply(entry);
    return install_catalog(files, node, start, std::move(source), /*accept_loss=*/true, random);
  };
  ASSERT_TRUE(install_queue_in("bank"));
  EXPECT_EQ(install_queue_in("shop").code(), Code::kInvalidConfig);
  EXPECT_TRUE(install_queue_in("bank"));
}

}  // namespace
}  // namespace segue::node
