// Sends every request type to a router in every role, and checks what each role can list.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <google/protobuf/descriptor.h>
#include <google/protobuf/text_format.h>

#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/crypto/password.h"
#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

// Each role is a user with a one-letter name.
//   A  administrator
//   F  full rights on the objects "q" and "x"
//   C, W, R  only the configure, write or read right on them
//   D  write right on the default exchange
//   O  full rights on other objects
//   N  no rights here, but full rights in another virtual host
//   G, M, P, I  no rights, but the tag management, monitoring, policymaker or impersonator
//   X  administrator who was deleted after logging in
constexpr std::string_view kMatrixRoles = "AFCWRDONGMPIX";

struct AccessRow {
  /// The roles that may send the request, in the order of kMatrixRoles.
  const char* allowed;
  const char* request;
};

constexpr AccessRow kAccessRows[] = {
    {"AFC..........", "exchange_declare {name: 'x'}"},
    {"AFCWR...GMP..", "exchange_declare {name: 'x' passive: true}"},
    {"AFC..........", "exchange_delete {name: 'x'}"},
    {"AFC..........", "queue_declare {name: 'q'}"},
    {"AFC..........", "queue_declare {name: 'q' update: true}"},
    {"AFCWRD..GMP..", "queue_declare {name: 'q' passive: true}"},
    {"A............", "queue_declare {}"},
    {"AFC..........", "queue_delete {name: 'q'}"},
    {"AF..R........", "queue_purge {name: 'q'}"},
    {"AFCWRD..GMP..", "queue_status {name: 'q'}"},
    {"A....D..GMP..", "queue_status {name: 'missing'}"},
    {"AF...........", "bind {exchange: 'x' queue: 'q'}"},
    {"A............", "bind {exchange: 'x' queue: 'other'}"},
    {"A............", "bind {exchange: 'x' to_exchange: 'other'}"},
    {"AF...........", "unbind {exchange: 'x' queue: 'q'}"},
    {"A............", "unbind {exchange: 'x' queue: 'other'}"},
    {"AF..R........", "consume {queue: 'q' consumer: 1}"},
    {"AFCWRDONGMPI.", "consume {queue: 'amq.reply-to' consumer: 2 no_ack: true}"},
    {"AFCWRDONGMPI.", "qos {consumer: 1}"},
    {"AFCWRDONGMPI.", "cancel {consumer: 1}"},
    {"AF..R........", "get {queue: 'q'}"},
    {"AF..R........", "browse {queue: 'q'}"},
    {"AF..R........", "cancel_delayed {queue: 'q'}"},
    {"AF..R........", "remove_message {queue: 'q'}"},
    {"AF..R........", "take_messages {queue: 'q'}"},
    {"AF..R........", "take_messages {queue: 'q' action: ACTION_RETRY}"},
    {"AF..R........", "cancel_job {queue: 'q'}"},
    {"AFCWRDONGMPI.", "check_publish {}"},
    {"AFCWRDONGMPI.", "check_access {list_users {}}"},
    {"AF..R........", "change_position {queue: 'q'}"},
    {"A........M...", "trace {routing_key: 'q'}"},
    {"AFCWR...GMP..", "explain_route {exchange: 'x'}"},
    {"AFCWRDONGMPI.", "read_history {}"},
    {"AFCWRD..GMP..", "read_history {subject {queue: 'q'}}"},
    {"AFCWRD..GMP..", "list_publishers {queue: 'q'}"},
    {"AFCWR...GMP..", "list_publishers {exchange: 'x'}"},
    {"AFCWRDONGMPI.", "list_exchange_rates {}"},
    {"AFCWRDONGMPI.", "list_queues {}"},
    {"AFCWRDONGMPI.", "list_attention {}"},
    {"AFCWRDONGMPI.", "list_exchanges {}"},
    {"AFCWRDONGMPI.", "list_bindings {}"},
    {"AFCWRDONGMPI.", "list_policies {}"},
    {"AFCWRDONGMPI.", "list_vhosts {}"},
    {"AFCWRDONGMPI.", "cluster_status {}"},
    {"AFCWRDONGMPI.", "list_sessions {}"},
    {"AFCWRDONGMPI.", "list_consumers {}"},
    {"AFCWRDONGMPI.", "close_session {session: 2}"},
    {"AFCWRD..GMP..", "list_segments {queue: 'q'}"},
    {"AFCWRDONGMPI.", "collect_garbage {}"},
    {"AFCWRD..GMP..", "collect_garbage {queue: 'q'}"},
    {"A............", "collect_garbage {queue: 'q' action: ACTION_RUN}"},
    {"A............", "collect_garbage {action: ACTION_PAUSE}"},
    {"A............", "collect_garbage {action: ACTION_RESUME}"},
    {"A............", "node_backup {node: 'n1'}"},
    {"A............", "change_cluster {rebalance: true}"},
    {"A........M...", "shard_status {}"},
    {"A............", "override_placement {node: 'n1' force_leader: 0}"},
    {"A.........P..", "set_policy {name: 'q'}"},
    {"A.........P..", "delete_policy {name: 'q'}"},
    {"A............", "set_policy {name: 'q' is_operator: true}"},
    {"A............", "delete_policy {name: 'q' is_operator: true}"},
    {"AF...........", "set_user {name: 'F' password_hash: 'x'}"},
    {"A............", "set_user {name: 'F' password_hash: 'x' tags {}}"},
    {"A............", "set_user {name: 'F' password_hash: 'x' delete_topic_permissions {}}"},
    {"A............", "vhost_declare {vhost {name: 'v'}}"},
    {"A............", "vhost_delete {name: 'v'}"},
    {"A............", "set_user {name: 'F'}"},
    {"A............", "delete_user {name: 'F'}"},
    {"A............", "list_users {}"},
    {"A............", "set_permission {user: 'F'}"},
    {"A............", "delete_permission {user: 'F'}"},
};

class AccessMatrix : public RouterFixture {
 protected:
  void SetUp() override {
    begin();
    create_queue("q", 0);
    create_exchange("x", "fanout");
    create_binding("x", "q", "");
    change("vhost_set {name: 'v'}");
    change("policy_set {vhost: '/' name: 'p' pattern: 'q' apply_to: 'queues'}");
    static const std::string hash = hash_password("password");
    for (const char role : kMatrixRoles) {
      change(fmt::format("user_set {{name: '{}' password_hash: '{}' administrator: {}}}", role,
                         hash, role == 'A' || role == 'X'));
    }
    grant('F', "configure: '^[qx]$' write: '^[qx]$' read: '^[qx]$'");
    grant('C', "configure: '^[qx]$'");
    grant('W', "write: '^[qx]$'");
    grant('R', "read: '^[qx]$'");
    grant('D', "write: '^amq.default$'");
    grant('O', "configure: '^other' write: '^other' read: '^other'");
    grant('N', "");
    for (const auto& [role, tag] :
         {std::pair('G', "management"), std::pair('M', "monitoring"), std::pair('P', "policymaker"),
          std::pair('I', "impersonator")}) {
      change(
          fmt::format("user_set {{name: '{}' password_hash: '{}' tags: '{}'}}", role, hash, tag));
      grant(role, "");
    }
    change("permission_set {vhost: 'v' user: 'N' configure: '.' write: '.' read: '.'}");
  }

  template <typename Proto>
  static Proto parse(const std::string& text) {
    Proto proto;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &proto)) << text;
    return proto;
  }
  void change(const std::string& text) {
    *next_entry().add_changes() = parse<v1::CatalogChange>(text);
    feed();
  }
  void grant(char role, const std::string& rights) {
    change(fmt::format("permission_set {{vhost: '/' user: '{}' {}}}", role, rights));
  }
  TestClient session_of(char role) {
    TestClient client(*router, clients, std::string(1, role));
    client.send(parse<v1::ClientFrame>(
        fmt::format("hello {{protocol_version: 1 user: '{}' password: 'password'}}", role)));
    EXPECT_TRUE(client.next().has_hello_ok()) << role;
    return client;
  }
  /// Returns the immediate reply, which is empty if the request is still pending.
  v1::Reply ask(TestClient& client, const std::string& request) {
    clients.frames.clear();
    client.request(1, parse<v1::Request>(request));
    return client.next().reply();
  }
};

TEST_F(AccessMatrix, HasARowForEveryRequestType) {
  std::set<int> covered = {v1::Request::kRequestIdFieldNumber};
  for (const AccessRow& row : kAccessRows) {
    covered.insert(parse<v1::Request>(row.request).operation_case());
  }
  const google::protobuf::Descriptor& request = *v1::Request::descriptor();
  for (int i = 0; i < request.field_count(); ++i) {
    EXPECT_TRUE(covered.contains(request.field(i)->number()))
        << "decide which roles may send " << request.field(i)->name()
        << ", and add a row to kAccessRows";
  }
}

TEST_F(AccessMatrix, EachRequestIsAllowedForExactlyItsRoles) {
  std::map<std::string, std::string> allowed;
  for (const char role : kMatrixRoles) {
    TestClient client = session_of(role);
    if (role == 'X') {
      ask(client, "delete_user {name: 'X'}");  // the pending request keeps the session open
      change("user_deleted: 'X'");
    }
    for (const AccessRow& row : kAccessRows) {
      n1.frames.clear();
      const bool denied = ask(client, row.request).error().code() == number(Code::kAccessRefused);
      allowed[row.request] += denied ? '.' : role;
      EXPECT_TRUE(!denied || n1.frames.empty()) << role << " reached a node: " << row.request;
    }
  }
  for (const AccessRow& row : kAccessRows) {
    EXPECT_EQ(allowed[row.request], row.allowed) << row.request;
  }
}

TEST_F(AccessMatrix, ListsShowAnObjectToExactlyItsRoles) {
  const v1::SessionOwner owner;
  create_queue("amq.gen-1", 0, &owner);
  create_binding("x", "amq.gen-1", "");
  grant('R', "read: '.'");
  down("n1");  // so that no list waits for statistics
  down("n2");
  std::vector<TestClient> sessions;
  for (const char role : kMatrixRoles.substr(0, 12)) sessions.push_back(session_of(role));
  const auto roles_seeing = [&](const std::string& name, const char* request) {
    std::string roles;
    for (TestClient& client : sessions) {
      const std::string reply = ask(client, request).DebugString();
      roles += reply.find('"' + name + '"') == std::string::npos ? "." : client.peer();
    }
    return roles;
  };
  EXPECT_EQ(roles_seeing("q", "list_queues {}"), "AFCWRD..GMP.");
  EXPECT_EQ(roles_seeing("amq.gen-1", "list_queues {}"), "A........M..");
  EXPECT_EQ(roles_seeing("x", "list_exchanges {}"), "AFCWR...GMP.");
  EXPECT_EQ(roles_seeing("q", "list_bindings {}"), "AFCWR...GMP.");
  EXPECT_EQ(roles_seeing("amq.gen-1", "list_bindings {exchange: 'x'}"), "A........M..");
  EXPECT_EQ(roles_seeing("q", "list_queues {names: 'q'}"), "AFCWRD..GMP.");
  EXPECT_EQ(roles_seeing("amq.gen-1", "list_queues {names: 'amq.gen-1'}"), "A........M..");
  EXPECT_EQ(roles_seeing("x", "list_exchanges {name: 'x'}"), "AFCWR...GMP.");
  EXPECT_EQ(roles_seeing("v", "list_vhosts {name: 'v'}"), "A......N.M..");
  EXPECT_EQ(roles_seeing("W", "list_sessions {}"), "A..W.....M..");
  EXPECT_EQ(roles_seeing("p", "list_policies {}"), "AFCWRDO.GMP.");
  EXPECT_EQ(roles_seeing("v", "list_vhosts {}"), "A......N.M..");
}

TEST_F(AccessMatrix, ListsSkipManyHiddenObjectsInSteps) {
  for (int i = 0; i < 2100; ++i) {
    const std::string name = fmt::format("amq.gen-{}", i);
    create_queue(name, 0);
    create_exchange(name, "fanout");
    create_binding(name, name, "");
  }
  create_binding("x", "q", "last");
  TestClient client = session_of('R');
  // A guessed cursor must not reveal that it sorts after the hidden names.
  for (const char* request :
       {"list_queues {names_only: true}", "list_queues {names_only: true after: 'amq.gen-f'}",
        "list_exchanges {}", "list_bindings {after_number: 1}"}) {
    EXPECT_EQ(ask(client, request).request_id(), 0u) << request;
    advance(std::chrono::milliseconds(50));
    EXPECT_THAT(client.next_reply().DebugString(), testing::ContainsRegex("\"[qx]\"")) << request;
  }
  ask(client, "list_exchanges {}");
  client.send(parse<v1::ClientFrame>("close {}"));
  advance(std::chrono::milliseconds(50));
  EXPECT_EQ(router->retained_count(), 0u);
}

}  // namespace
}  // namespace segue::router
