#include "common/text/host_port.h"

#include <gtest/gtest.h>

namespace segue {
namespace {

TEST(HostPort, SplitsAtTheLastColonOutsideBrackets) {
  struct Case {
    std::string_view address, host, port;
  };
  for (const Case& expected : {Case{"mq1:5680", "mq1", "5680"}, Case{"[::1]:5680", "[::1]", "5680"},
                               Case{"[::1]", "[::1]", ""}, Case{"mq1", "mq1", ""},
                               Case{":5680", "", "5680"}, Case{"", "", ""}}) {
    EXPECT_EQ(split_host_port(expected.address).host, expected.host);
    EXPECT_EQ(split_host_port(expected.address).port, expected.port);
  }
}

TEST(HostPort, OnlyAnEndpointLosesItsScheme) {
  EXPECT_EQ(split_host_port("http://mq1:80").host, "http://mq1");
  EXPECT_EQ(split_endpoint("http://mq1:80").host, "mq1");
  EXPECT_EQ(host_of("tcp://mq1"), "mq1");
  EXPECT_EQ(port_of("tcp://mq1"), "");
}

TEST(HostPort, ReadsTheAddressesThatItMakes) {
  for (const char* host : {"mq1", "192.0.2.1", "::1", "fe80::1%eth0", "*"}) {
    EXPECT_EQ(host_of(make_address("tcp://", host, "5680")), host);
    EXPECT_EQ(port_of(make_address("", host, "5680")), "5680");
  }
  EXPECT_EQ(make_address("tcp://", "::1", "5680"), "tcp://[::1]:5680");
}

}  // namespace
}  // namespace segue
