#include "common/config/listeners.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <set>

#include "common/config/server_startup.h"
#include "tests/common/config/config_text.h"

namespace segue {
namespace {

TEST(ListenerTable, HasDistinctNamesAndPorts) {
  std::set<std::string_view> names;
  std::set<std::string_view> reported_names;
  std::set<std::uint16_t> ports;
  for (const ListenerType& type : listener_types()) {
    EXPECT_TRUE(names.insert(type.name).second) << type.name;
    EXPECT_TRUE(reported_names.insert(type.reported_name).second) << type.name;
    EXPECT_TRUE(ports.insert(type.port).second) << type.name;
  }
}

// `segue cluster init` and the router's warnings rely on this.
TEST(ListenerTable, HasATlsFormOfEachListener) {
  for (const ListenerType& type : listener_types()) {
    if (type.tls) continue;
    const ListenerType& secure = listener_type(fmt::format("{}s", type.name));
    EXPECT_TRUE(secure.tls) << type.name;
    EXPECT_EQ(secure.protocol, type.protocol) << type.name;
    EXPECT_TRUE(secure.websocket == type.websocket) << type.name;
  }
}

TEST(ListenerTable, GivesEachListenerAConfigurationKey) {
  for (const ListenerType& type : listener_types()) {
    std::string text(kSmallest);
    text.insert(text.find("nodes:"), fmt::format("    {}_listen: 127.0.0.1:1\n", type.name));
    EXPECT_EQ(parse_config(text).is_ok(), !type.tls) << type.name;
    const auto config = parse_config(text + "tls: {certificate_file: a, key_file: b}\n");
    ASSERT_TRUE(config) << config.status().message();
    const std::vector<ListenerConfig> enabled = enabled_listeners(config->routers.front());
    ASSERT_EQ(enabled.size(), 1u) << type.name;
    EXPECT_EQ(enabled.front().name, type.name);
    EXPECT_EQ(enabled.front().address, "127.0.0.1:1");
  }
}

// The Debian package's file determines these, so an edit for the package must not change them.
TEST(DefaultBroker, UsesOnlyLoopbackAndItsOwnDirectory) {
  const auto config = load_server_config(ServerRole::kRouterAndNode, {});
  ASSERT_TRUE(config) << config.status().message();
  EXPECT_EQ(config->cluster, "segue");
  const RouterConfig& router = config->routers.front();
  EXPECT_EQ(router.listen, "tcp://127.0.0.1:5680");
  EXPECT_EQ(enabled_listeners(router).size(), 2u);
  EXPECT_EQ(listen_address(router, "amqp"), "127.0.0.1:5672");
  EXPECT_EQ(listen_address(router, "http"), "127.0.0.1:15672");
  EXPECT_EQ(router.metrics_listen, "127.0.0.1:15692");
  EXPECT_EQ(config->nodes.front().listen, "");
  EXPECT_EQ(config->nodes.front().data_dir, "segue-server-data/n1");
  EXPECT_EQ(config->storage.backup_directory, "");
}

TEST(DefaultBroker, HasTheSameNamesAndPortsAsTheContainer) {
  const auto host = load_server_config(ServerRole::kRouterAndNode, {});
  const auto container = load_cluster_config(
      std::string(SEGUE_SOURCE_DIR) + "/deploy/standalone/cluster.yaml", no_environment());
  ASSERT_TRUE(host && container);
  const auto summary = [](const ClusterConfig& config) {
    const RouterConfig& router = config.routers.front();
    const auto port = [](const std::string& address) { return address.substr(address.rfind(':')); };
    std::string text = fmt::format("{} {} {}{} metrics{}", config.cluster, config.node_ids(),
                                   router.id, port(router.listen), port(router.metrics_listen));
    for (const ListenerConfig& listener : enabled_listeners(router))
      text += fmt::format(" {}{}", listener.name, port(listener.address));
    return text;
  };
  EXPECT_EQ(summary(*container), summary(*host));
}

}  // namespace
}  // namespace segue
