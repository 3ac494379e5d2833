#include "common/config/config_security.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "common/config/config_values.h"
#include "tests/common/config/config_text.h"

namespace segue {
namespace {

using testing::HasSubstr;

std::string exposure_of(const char* router, const char* node, const char* security) {
  const auto config =
      parse_config(fmt::format("cluster: c\nrouters: [{{id: r1, endpoint: 'ipc://r', {}}}]\n"
                               "nodes: [{{id: n1, endpoint: 'ipc://n', {}}}]\nsecurity: {{{}}}\n",
                               router, node, security));
  return check_exposure(config.value()).message();
}

TEST(ConfigSecurity, OnlyLoopbackAndIpcAreLocal) {
  for (const char* local : {"ipc:///a", "ipc://@a", "tcp://127.0.0.1:1", "tcp://127.9.8.7:1",
                            "tcp://[::1]:1", "tcp://localhost:1"}) {
    EXPECT_TRUE(is_local_endpoint(local)) << local;
  }
  for (const char* host : {"*", "0.0.0.0", "0", "[::]", "[::10]", "10.0.0.127", "eth0",
                           "127.0.0.1.example.net", "localhost.example.net"}) {
    EXPECT_FALSE(is_local_endpoint(fmt::format("tcp://{}:1", host))) << host;
  }
}

TEST(ConfigSecurity, PublicListenersNeedTheirKeyAndLogins) {
  const char* const open = "listen: 'tcp://*:1'";
  const char* const all = "cluster_key_file: c, router_key_file: r, require_login: true";
  EXPECT_EQ(exposure_of("", "", ""), "");
  EXPECT_EQ(exposure_of(open, open, all), "");
  EXPECT_EQ(exposure_of(open, open, "insecure: true"), "");
  EXPECT_THAT(exposure_of(open, "", "cluster_key_file: c, require_login: true"),
              HasSubstr("set security.router_key_file ("));
  EXPECT_THAT(exposure_of("", open, "router_key_file: r, require_login: true"),
              HasSubstr("set security.cluster_key_file ("));
  EXPECT_THAT(exposure_of("", open, "cluster_key_file: [], require_login: true"),
              HasSubstr("set security.cluster_key_file ("));
  EXPECT_THAT(exposure_of(open, "", "router_key_file: r"), HasSubstr("set security.require_login"));
  EXPECT_THAT(exposure_of("", open, "cluster_key_file: c"),
              HasSubstr("set security.require_login"));
  EXPECT_THAT(exposure_of("plain_listen: 'tcp://*:2'", "", all), HasSubstr("remove plain_listen"));
}

TEST(ConfigSecurity, ClientKeysAreNeverIgnored) {
  EXPECT_THAT(error_of(std::string(kSmallest) + "security: {client_keys_file: a}\n"),
              HasSubstr("requires security.router_key_file"));
}

}  // namespace
}  // namespace segue
