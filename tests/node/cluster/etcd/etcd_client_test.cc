#include "node/cluster/etcd/etcd_client.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <thread>

#include "common/crypto/base64.h"
#include "node/cluster/etcd/etcd_store.h"
#include "tests/fakes/eventually.h"
#include "tests/node/cluster/etcd/etcd_server.h"

namespace segue::node {
namespace {

EtcdConfig etcd_at(std::vector<std::string> endpoints) {
  EtcdConfig config;
  config.endpoints = std::move(endpoints);
  return config;
}

std::string etcd_url_of(const ReservedPort& port) {
  return "http://127.0.0.1:" + std::to_string(port.number());
}

/// Runs an exchange, and repeats it if a slow machine has missed a deadline.
Result<StoredRecords> exchange_in_time(EtcdClient& client,
                                       const std::vector<RecordSwap>& swaps = {}) {
  Result<StoredRecords> records = StoredRecords();
  EXPECT_TRUE(eventually([&] {
    records = client.exchange(swaps);
    return records.status().code() != Code::kTimeout;
  }));
  return records;
}

StoredRecords records_after(EtcdClient& client, const std::vector<RecordSwap>& swaps = {}) {
  const Result<StoredRecords> records = exchange_in_time(client, swaps);
  EXPECT_TRUE(records) << records.status().message();
  return records ? *records : StoredRecords();
}

std::string etcd_error_with(const EtcdConfig& config, const std::string& cluster = "c") {
  EtcdClient client(config, cluster);
  return exchange_in_time(client).status().to_string();
}

/// Accepts the connection of a client that is sending a request to `port`.
int accept_etcd_request(const ReservedPort& port) {
  const int connection = ::accept(port.fd(), nullptr, nullptr);
  char request[4096];
  EXPECT_GT(::read(connection, request, sizeof request), 0);
  return connection;
}

/// Creates NAME.crt and NAME.key, a self-signed certificate for 127.0.0.1. Returns the path NAME.
std::string make_etcd_certificate(const TempDir& directory, const std::string& name) {
  const std::string path = directory.path() + "/" + name;
  Process openssl("/usr/bin/openssl",
                  {"req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/O=" + name, "-addext",
                   "subjectAltName=IP:127.0.0.1", "-out", path + ".crt", "-keyout", path + ".key"});
  EXPECT_EQ(openssl.wait(), 0) << openssl.stderr_text();
  return path;
}

TEST(EtcdClient, SwapsEachRecordIndependently) {
  EtcdServer etcd;
  EtcdClient client(etcd_at({etcd.url()}), "c");
  const std::string binary("\0\xff\"\n", 4);
  const ShardId a(0), b(1), c(2);
  EXPECT_EQ(records_after(client), StoredRecords());
  EXPECT_EQ(records_after(client, {{a, "", binary}, {b, "", "b1"}, {c, "absent", "c1"}}),
            (StoredRecords{{a, binary}, {b, "b1"}}));
  EXPECT_EQ(records_after(client, {{b, "", "b2"}, {a, binary, "a2"}}),
            (StoredRecords{{a, "a2"}, {b, "b1"}}));
  EXPECT_EQ(records_after(client, {{a, binary, "a3"}, {b, "b1", "b3"}, {b, "b3", "b4"}}),
            (StoredRecords{{a, "a2"}, {b, "b4"}}));
}

TEST(EtcdClient, ReadsOnlyTheShardKeysOfItsCluster) {
  EtcdServer etcd;
  for (const char* key : {"/segue/c/shards/7", "/segue/c/shards/08", "/segue/c/shards/4096",
                          "/segue/c/shards/x", "/segue/c/shards0", "/segue/c2/shards/1"}) {
    etcd.call("kv/put", fmt::format(R"({{"key":"{}","value":"dg=="}})", base64_encode(key)));
  }
  EtcdClient client(etcd_at({etcd.url()}), "c");
  EXPECT_EQ(records_after(client), (StoredRecords{{ShardId(7), "v"}}));
}

TEST(EtcdClient, HandlesTheMaximumNumberOfShards) {
  EtcdServer etcd;
  EtcdClient client(etcd_at({etcd.url()}), "c");
  std::vector<RecordSwap> swaps;
  StoredRecords expected;
  for (std::uint16_t shard = 0; shard < kMaxShards; ++shard) {
    swaps.push_back({ShardId(shard), "", std::string(100, 'r') + std::to_string(shard)});
    expected[ShardId(shard)] = swaps.back().value;
  }
  EXPECT_TRUE(records_after(client, swaps) == expected);
}

TEST(EtcdClient, NoticesEveryKindOfChange) {
  EtcdServer etcd;
  EtcdClient reader(etcd_at({etcd.url()}), "c");
  EtcdClient writer(etcd_at({etcd.url()}), "c");
  const ShardId a(0), b(1), c(2);
  const auto expect_same_view = [&](const StoredRecords& written) {
    EXPECT_EQ(records_after(reader), written);
    EXPECT_EQ(records_after(reader), written);
  };
  expect_same_view(records_after(writer, {{a, "", "a1"}, {b, "", "b1"}}));
  expect_same_view(records_after(writer, {{b, "b1", "b2"}}));
  expect_same_view(records_after(writer, {{c, "", "c1"}}));

  etcd.call("kv/deleterange", fmt::format(R"({{"key":"{}"}})", base64_encode("/segue/c/shards/0")));
  expect_same_view({{b, "b2"}, {c, "c1"}});

  // A new etcd reaches the same revisions and number of keys, with other values.
  etcd.process().kill_now();
  std::filesystem::remove_all(etcd.directory() + "/member");
  etcd.start();
  records_after(writer, {{b, "", "b7"}});
  records_after(writer, {{b, "b7", "b8"}});
  expect_same_view(records_after(writer, {{c, "", "c7"}}));
}

TEST(EtcdClient, SkipsDeadAndFrozenEndpointsAndRemembersTheWorkingOne) {
  const ReservedPort dead;
  EtcdServer first;
  EtcdServer second;
  // The two servers are separate clusters, so the record shows which one has answered.
  const StoredRecords on_second{{ShardId(0), "second"}};
  EtcdClient direct(etcd_at({second.url()}), "c");
  ASSERT_EQ(records_after(direct, {{ShardId(0), "", "second"}}), on_second);

  EtcdClient client(etcd_at({etcd_url_of(dead), first.url(), second.url()}), "c");
  first.process().kill(SIGSTOP);
  EXPECT_EQ(records_after(client), on_second);
  first.process().kill(SIGCONT);
  const auto began = std::chrono::steady_clock::now();
  const StoredRecords next = records_after(client);
  const bool may_have_timed_out =
      std::chrono::steady_clock::now() - began > std::chrono::milliseconds(450);
  EXPECT_TRUE(next == on_second || may_have_timed_out);

  first.process().kill(SIGSTOP);
  second.process().kill_now();
  EXPECT_THAT(
      client.exchange({}).status().message(),
      testing::AllOf(testing::HasSubstr(etcd_url_of(dead)),
                     testing::HasSubstr(first.url() + ": no answer within 500 ms"),
                     testing::HasSubstr(second.url()), testing::HasSubstr(": cannot connect")));
  second.start();
  EXPECT_TRUE(eventually([&] { return client.exchange({}).is_ok(); }));
}

TEST(EtcdClient, IgnoresProxiesInTheEnvironment) {
  EtcdServer etcd;
  const ReservedPort dead;
  ::setenv("http_proxy", etcd_url_of(dead).c_str(), 1);
  ::unsetenv("no_proxy");
  ::unsetenv("NO_PROXY");
  EXPECT_EQ(etcd_error_with(etcd_at({etcd.url()})), "OK");
  ::unsetenv("http_proxy");
}

TEST(EtcdClient, VerifiesTheServerAndPresentsItsCertificate) {
  const TempDir files;
  const std::string server = make_etcd_certificate(files, "server");
  const std::string other = make_etcd_certificate(files, "other");
  EtcdServer etcd("https", {"--cert-file=" + server + ".crt", "--key-file=" + server + ".key",
                            "--client-cert-auth", "--trusted-ca-file=" + server + ".crt"});
  EtcdConfig config = etcd_at({etcd.url()});
  EXPECT_THAT(etcd_error_with(config), testing::HasSubstr("replication.etcd.ca_file"));
  config.ca_file = server + ".crt";
  EXPECT_THAT(etcd_error_with(config), testing::HasSubstr("replication.etcd.certificate_file"));
  config.certificate_file = other + ".crt";
  config.key_file = other + ".key";
  EtcdClient client(config, "c");
  EXPECT_THAT(exchange_in_time(client).status().message(),
              testing::HasSubstr("replication.etcd.certificate_file"));

  // The same client picks up a renewed certificate.
  for (const char* extension : {".crt", ".key"}) {
    std::filesystem::copy_file(server + extension, other + extension,
                               std::filesystem::copy_options::overwrite_existing);
  }
  EXPECT_EQ(records_after(client, {{ShardId(0), "", "v"}}).size(), 1u);
  config.endpoints = {"https://localhost" + etcd.url().substr(etcd.url().rfind(':'))};
  EXPECT_THAT(etcd_error_with(config), testing::HasSubstr("names this host"));
  EXPECT_THAT(etcd_error_with(etcd_at({"http" + etcd.url().substr(5)})),
              testing::HasSubstr("use https://"));
}

TEST(EtcdClient, LogsInAndRenewsItsToken) {
  EtcdServer etcd;
  EtcdConfig config = etcd_at({etcd.url()});
  config.user = "segue";
  config.password = "hunter\"2";
  EtcdClient client(config, "c");
  const ShardId shard(0);
  EXPECT_EQ(records_after(client, {{shard, "", "1"}})[shard], "1");

  etcd.call("auth/user/add", R"({"name":"root","password":"root"})");
  etcd.call("auth/user/grant", R"({"user":"root","role":"root"})");
  etcd.call("auth/user/add", R"({"name":"segue","password":"hunter\"2"})");
  etcd.call("auth/role/add", R"({"name":"segue"})");
  etcd.call("auth/role/grant",
            fmt::format(R"({{"name":"segue","perm":{{"permType":2,"key":"{}","range_end":"{}"}}}})",
                        base64_encode("/segue/c/"), base64_encode("/segue/c0")));
  etcd.call("auth/user/grant", R"({"user":"segue","role":"segue"})");
  etcd.call("auth/enable", "{}");
  EXPECT_EQ(records_after(client, {{shard, "1", "2"}})[shard], "2");

  // Setting a password revokes the user's tokens.
  const auto root =
      parse_json(etcd.call("auth/authenticate", R"({"name":"root","password":"root"})"));
  etcd.call("auth/user/changepw", R"({"name":"segue","password":"hunter\"2"})",
            *as_string(*find_member(*root, "token")));
  EXPECT_EQ(records_after(client, {{shard, "2", "3"}})[shard], "3");

  EXPECT_THAT(etcd_error_with(config, "other"), testing::ContainsRegex("^ACCESS_REFUSED.*grant"));
  EXPECT_THAT(etcd_error_with(etcd_at({etcd.url()})),
              testing::ContainsRegex("^ACCESS_REFUSED.*set replication.etcd.user"));
  config.password = "hunter3";
  EXPECT_THAT(etcd_error_with(config),
              testing::AllOf(testing::ContainsRegex("^ACCESS_REFUSED.*check replication.etcd.user"),
                             testing::Not(testing::HasSubstr("hunter"))));

  etcd.process().kill_now();
  std::filesystem::remove_all(etcd.directory() + "/member");
  etcd.start();
  EXPECT_EQ(records_after(client), StoredRecords());
}

// An empty result would look as if etcd had lost all records.
TEST(EtcdClient, RejectsResponsesThatAreNotFromEtcd) {
  const std::pair<std::string, std::string> cases[] = {
      {"<html>", "unexpected response"},
      {"{}", "unexpected response"},
      {R"({"header":{},"responses":[]})", "unexpected response"},
      {R"({"header":{},"responses":[{"response_range":{"kvs":[{"key":"?"}]}}]})",
       "unexpected response"},
      {std::string(5 << 20, ' '), "exceeds 4.0 MiB"}};
  for (const auto& [body, expected] : cases) {
    const std::string response = "HTTP/1.0 200 OK\r\n\r\n" + body;
    std::string error;
    EXPECT_TRUE(eventually([&] {
      const ReservedPort port;
      ::listen(port.fd(), 1);
      std::jthread server([&] {
        const int connection = accept_etcd_request(port);
        ::send(connection, response.data(), response.size(), MSG_NOSIGNAL);
        ::close(connection);
      });
      error = EtcdClient(etcd_at({etcd_url_of(port)}), "c").exchange({}).status().to_string();
      return !error.starts_with("TIMEOUT");
    }));
    EXPECT_THAT(error, testing::HasSubstr(expected));
  }
}

TEST(EtcdStore, WakesTheCallerOncePerExchange) {
  EtcdServer etcd;
  std::atomic<int> wakeups = 0;
  EtcdStore store(etcd_at({etcd.url()}), "c", [&] { ++wakeups; });
  int exchanges = 0;
  for (const RecordSwap& swap : {RecordSwap{ShardId(3), "", "1"}, {ShardId(3), "1", "2"}}) {
    EXPECT_TRUE(eventually([&] {
      EXPECT_FALSE(store.take_result());
      store.exchange({swap}, kMaxStoreTimeout);
      ++exchanges;
      EXPECT_TRUE(eventually([&] { return wakeups == exchanges; }));
      const Result<StoredRecords> records = store.take_result().value();
      return records && *records == StoredRecords{{swap.shard, swap.value}};
    }));
  }
}

TEST(EtcdStore, DestructorAbandonsTheExchange) {
  const ReservedPort silent;
  ::listen(silent.fd(), 1);
  // Waiting for all of these to time out would take 100 s.
  std::optional<EtcdStore> store(
      std::in_place, etcd_at(std::vector<std::string>(200, etcd_url_of(silent))), "c", [] {});
  store->exchange({}, kMinStoreTimeout);
  const int connection = accept_etcd_request(silent);
  const auto began = std::chrono::steady_clock::now();
  store.reset();
  EXPECT_LT(std::chrono::steady_clock::now() - began, std::chrono::seconds(50));
  ::close(connection);
}

}  // namespace
}  // namespace segue::node
