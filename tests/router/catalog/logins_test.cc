// Tests which sessions the router admits or closes as users are created and deleted.
#include "common/crypto/password.h"
#include "common/rules/user_rules.h"
#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class Logins : public RouterFixture {
 protected:
  static std::uint32_t number(Code code) { return static_cast<std::uint32_t>(code); }

  void make_user(const std::string& name, bool administrator) {
    v1::UserDefinition& user = *next_entry().add_changes()->mutable_user_set();
    user.set_name(name);
    user.set_password_hash(hash_password(name));
    user.set_administrator(administrator);
    feed();
  }
  /// Opens a session using a follower's catalog, after the wait for the leader times out.
  void open_without_leader(TestClient& client) {
    up("n2");
    feeding_node = "n2";
    create_cluster();
    client.hello();
    EXPECT_TRUE(client.quiet());
    advance(seconds(5));
    ASSERT_TRUE(client.next().has_hello_ok());
  }
  static v1::Request deletion(const std::string& user) {
    v1::Request request;
    request.mutable_delete_user()->set_name(user);
    return request;
  }
  /// Sends Hello with credentials. The password defaults to the user name.
  static void log_in(TestClient& client, const std::string& name, const std::string& producer = "",
                     const std::string& password = "", std::uint64_t catalog_index = 0) {
    v1::ClientFrame frame;
    frame.mutable_hello()->set_protocol_version(1);
    frame.mutable_hello()->set_user(name);
    frame.mutable_hello()->set_password(password.empty() ? name : password);
    frame.mutable_hello()->set_producer_id(producer);
    frame.mutable_hello()->set_catalog_index(catalog_index);
    client.send(std::move(frame));
  }
};

TEST_F(Logins, AppliesTheEntireFeedBeforeAdmittingSessions) {
  up("n1");
  TestClient early(*router, clients, "c1");
  early.hello();
  advance(seconds(6));  // the wait for the leader times out
  TestClient client(*router, clients, "c2");
  client.hello();
  EXPECT_TRUE(client.quiet());
  v1::NodeFrame frame;
  v1::CatalogFeed& feed = *frame.mutable_catalog_feed();
  feed.add_entries()->set_index(1);
  feed.mutable_entries(0)->add_changes()->mutable_cluster_created()->set_shard_count(kShards);
  feed.add_entries()->set_index(2);
  v1::UserDefinition& user = *feed.mutable_entries(1)->add_changes()->mutable_user_set();
  user.set_name("ann");
  user.set_password_hash(hash_password("ann"));
  user.set_administrator(true);
  from_node("n1", frame);
  EXPECT_EQ(client.next_close(), number(Code::kAccessRefused));
}

TEST_F(Logins, AProvisionalSessionCannotChangeTheCatalogAndClosesIfUsersExist) {
  TestClient client(*router, clients, "c1");
  open_without_leader(client);
  v1::Request request;
  request.mutable_set_user()->set_name("eve");
  client.request(1, std::move(request));
  EXPECT_EQ(client.next_reply().error().code(), number(Code::kCatalogUnavailable));
  up("n1");
  EXPECT_TRUE(n1.catalog_requests().empty());
  feeding_node = "n1";
  make_user("ann", true);
  EXPECT_EQ(client.next_close(), number(Code::kConnectionForced));
}

TEST_F(Logins, AProvisionalSessionStaysOpenIfNoUsersExist) {
  TestClient client(*router, clients, "c1");
  open_without_leader(client);
  up("n1");
  feeding_node = "n1";
  create_queue("q", 0);
  v1::Request request;
  request.mutable_set_user()->set_name("ann");
  client.request(1, std::move(request));
  EXPECT_EQ(n1.catalog_requests().size(), 1u);
  // The session that creates the first user may finish its command.
  make_user("ann", true);
  EXPECT_TRUE(client.quiet());
}

TEST_F(Logins, TheSessionThatCreatedTheFirstUserClosesAfterItsImport) {
  begin();
  TestClient client(*router, clients, "c1");
  log_in(client, "anyone");
  ASSERT_TRUE(client.next().has_hello_ok());
  v1::Request request;
  request.mutable_set_user()->set_name("ann");
  client.request(1, std::move(request));
  const auto forwarded = n1.catalog_requests();
  ASSERT_EQ(forwarded.size(), 1u);
  make_user("ann", true);
  v1::NodeFrame frame;
  v1::CatalogReply& reply = *frame.mutable_catalog_replies()->add_replies();
  reply.set_request_id(forwarded[0].request_id());
  reply.mutable_outcome()->set_index(catalog_index);
  from_node("n1", frame);
  EXPECT_FALSE(client.next_reply().has_error());
  // A change of a permission extends its time, even one that fails, but a listing does not.
  for (std::uint64_t id = 2; id < 8; ++id) {
    advance(milliseconds(4000));
    v1::Request next;
    if (id < 6) next.mutable_set_permission()->set_user("nobody");
    if (id >= 6) next.mutable_list_users();
    client.request(id, std::move(next));
    for (const v1::CatalogRequest& change : n1.catalog_requests()) {
      reply.set_request_id(change.request_id());
      from_node("n1", frame);
    }
    EXPECT_EQ(client.next_reply().request_id(), id);
  }
  advance(milliseconds(2100));
  EXPECT_EQ(client.next_close(), number(Code::kConnectionForced));
}

TEST_F(Logins, UsersWhoDeleteThemselvesGetTheReply) {
  begin();
  make_user("ann", true);
  make_user("bob", true);
  TestClient bob(*router, clients, "c1");
  log_in(bob, "bob");
  ASSERT_TRUE(bob.next().has_hello_ok());
  bob.request(1, deletion("bob"));
  const auto forwarded = n1.catalog_requests();
  ASSERT_EQ(forwarded.size(), 1u);
  next_entry().add_changes()->set_user_deleted("bob");
  feed();
  EXPECT_TRUE(bob.quiet());
  v1::NodeFrame frame;
  v1::CatalogReply& reply = *frame.mutable_catalog_replies()->add_replies();
  reply.set_request_id(forwarded[0].request_id());
  reply.mutable_outcome()->set_index(catalog_index);
  from_node("n1", frame);
  EXPECT_FALSE(bob.next_reply().has_error());
  advance(milliseconds(100));
  EXPECT_EQ(bob.next_close(), number(Code::kAccessRefused));
}

TEST_F(Logins, APendingRequestDoesNotKeepADeletedUserConnected) {
  begin();
  make_user("ann", true);
  make_user("bob", true);
  TestClient bob(*router, clients, "c1");
  log_in(bob, "bob");
  ASSERT_TRUE(bob.next().has_hello_ok());
  bob.request(1, deletion("ann"));  // stays pending, because the fake leader never replies
  next_entry().add_changes()->set_user_deleted("bob");
  feed();
  EXPECT_TRUE(bob.quiet());
  advance(seconds(1));
  EXPECT_EQ(bob.next_close(), number(Code::kAccessRefused));
}

TEST_F(Logins, RecreatingAUserEndsItsSessions) {
  begin();
  make_user("bob", true);
  for (const bool snapshot : {false, true}) {
    TestClient bob(*router, clients, snapshot ? "c1" : "c2");
    log_in(bob, "bob");
    ASSERT_TRUE(bob.next().has_hello_ok());
    v1::NodeFrame frame;
    frame.mutable_catalog_feed()->set_snapshot(snapshot);
    frame.mutable_catalog_feed()->set_snapshot_end(snapshot);
    v1::CatalogEntry& changes = *frame.mutable_catalog_feed()->add_entries() = next_entry();
    if (!snapshot) changes.add_changes()->set_user_deleted("bob");
    v1::UserDefinition& user = *changes.add_changes()->mutable_user_set();
    user.set_name("bob");
    user.set_password_hash(hash_password("bob"));
    user.set_administrator(true);
    from_node("n1", frame);
    EXPECT_EQ(bob.next().close().text(), "user 'bob' was replaced; log in again") << snapshot;
  }
}

TEST_F(Logins, APermissionChangeRechecksConsumersInSteps) {
  constexpr std::size_t kConsumers = 5000;
  const auto allow_reading = [&](const std::string& pattern) {
    v1::PermissionDefinition& permission = *next_entry().add_changes()->mutable_permission_set();
    permission.set_vhost("/");
    permission.set_user("bob");
    permission.set_read(pattern);
    feed();
  };
  begin();
  create_queue("kept", 0);
  create_queue("revoked", 0);
  make_user("ann", true);
  make_user("bob", false);
  allow_reading(".*");
  TestClient bob(*router, clients, "c1");
  log_in(bob, "bob");
  ASSERT_TRUE(bob.next().has_hello_ok());
  for (std::uint64_t consumer = 1; consumer <= kConsumers + 1; ++consumer) {
    v1::Request request;
    request.mutable_consume()->set_queue(consumer == 1 ? "kept" : "revoked");
    request.mutable_consume()->set_consumer(consumer);
    bob.request(consumer, std::move(request));
    v1::NodeFrame frame;
    v1::ConsumerEvent& event = *frame.mutable_consumer_events()->add_events();
    event.set_consumer(n1.commands().at(0).consumer());
    event.mutable_subscribed();
    from_node("n1", frame);
    ASSERT_TRUE(bob.next_reply().has_consume_ok());
  }

  // The second change arrives during the checks for the first, and must cover the same consumers.
  allow_reading("^(?!other)");
  allow_reading("^(?!revoked)");
  std::size_t cancelled = 0;
  for (int iteration = 0; iteration < 100; ++iteration) {
    const std::size_t before = cancelled;
    for (; !bob.quiet(); ++cancelled) {
      ASSERT_EQ(bob.next().consumer_cancelled().reason().code(), number(Code::kAccessRefused));
    }
    ASSERT_LE(cancelled - before, kConsumers / 2);
    if (!router->has_pending_work()) break;
    router->end_iteration();
  }
  EXPECT_EQ(cancelled, kConsumers);
  EXPECT_FALSE(router->has_pending_work());
}

TEST_F(Logins, FailedLoginsTakeNoSessionSlotOrProducerId) {
  LimitsConfig limits;
  limits.max_sessions = 2;
  start(limits);
  begin();
  make_user("ann", true);
  TestClient ann(*router, clients, "c1");
  log_in(ann, "ann", "p");
  ASSERT_TRUE(ann.next().has_hello_ok());
  for (int i = 0; i < 3; ++i) {
    TestClient unauthenticated(*router, clients, "unauthenticated" + std::to_string(i));
    log_in(unauthenticated, "ann", "p", "wrong", 1'000'000);
    advance(milliseconds(100));  // the pause after the previous failure
    EXPECT_EQ(unauthenticated.next_close(), number(Code::kAccessRefused));
  }
  EXPECT_TRUE(ann.quiet());
  EXPECT_EQ(router->session_count(), 1u);
}

TEST_F(Logins, WaitingLoginsTakeNoSessionSlot) {
  start({.max_sessions = 1});
  begin();
  make_user("ann", true);
  make_user("bob", true);
  for (const char* peer : {"g1", "g2", "g3"}) {
    TestClient guesser(*router, clients, peer);
    log_in(guesser, "bob", "", "wrong");
  }
  TestClient ann(*router, clients, "c1");
  log_in(ann, "ann");
  advance(milliseconds(100));
  EXPECT_TRUE(ann.next().has_hello_ok());
}

TEST_F(Logins, OneUserCannotTakeEverySession) {
  start({.max_sessions = 10});
  begin();
  make_user("ann", true);
  make_user("bob", true);
  for (int i = 0; i < 10; ++i) {
    TestClient bob(*router, clients, "bob" + std::to_string(i));
    log_in(bob, "bob");
    EXPECT_EQ(bob.next().has_hello_ok(), i < 9);
  }
  TestClient replacement(*router, clients, "bob0", 78);
  log_in(replacement, "bob");
  EXPECT_TRUE(replacement.next().has_hello_ok());
  TestClient ann(*router, clients, "c1");
  log_in(ann, "ann");
  EXPECT_TRUE(ann.next().has_hello_ok());
}

TEST_F(Logins, AHelloThatWaitsWhileTheFirstUserIsCreatedMustLogIn) {
  begin();
  TestClient anonymous(*router, clients, "c1");
  anonymous.hello("", catalog_index + 1);
  TestClient ann(*router, clients, "c2");
  log_in(ann, "ann", "", "", catalog_index + 1);
  make_user("ann", true);
  EXPECT_EQ(anonymous.next_close(), number(Code::kAccessRefused));
  EXPECT_TRUE(ann.next().has_hello_ok());
}

TEST_F(Logins, AHelloThatWaitsWhileThePasswordChangesIsRefused) {
  begin();
  make_user("ann", true);
  TestClient ann(*router, clients, "c1");
  log_in(ann, "ann", "", "", catalog_index + 1);
  v1::UserDefinition& user = *next_entry().add_changes()->mutable_user_set();
  user.set_name("ann");
  user.set_password_hash(hash_password("new"));
  user.set_administrator(true);
  feed();
  EXPECT_EQ(ann.next_close(), number(Code::kAccessRefused));
}

TEST_F(Logins, AHashUpgradeCannotUndoAPasswordChangeOrDeletion) {
  begin();
  v1::UserDefinition& user = *next_entry().add_changes()->mutable_user_set();
  user.set_name("ann");
  user.set_password_hash("kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR");
  user.set_administrator(true);
  feed();
  TestClient ann(*router, clients, "c1");
  log_in(ann, "ann", "", "test12");
  const v1::CatalogOperation upgrade = n1.catalog_requests().at(0).operation();
  const auto applies_after_last_entry = [&] {
    CatalogState state;
    state.reset({entry}, CatalogIndex(entry.index()));
    CatalogDecision decision;
    return decide_set_user(state, upgrade.set_user(), decision).is_ok() &&
           !decision.changes.empty();
  };
  EXPECT_TRUE(applies_after_last_entry());
  make_user("ann", true);
  EXPECT_FALSE(applies_after_last_entry());
  make_user("bob", true);
  EXPECT_FALSE(applies_after_last_entry());
}

TEST_F(Logins, ProducerIdsAreScopedToTheUser) {
  begin();
  create_queue("q", 0);
  make_user("ann", true);
  make_user("bob", true);
  TestClient ann(*router, clients, "c1");
  log_in(ann, "ann", "p");
  ASSERT_TRUE(ann.next().has_hello_ok());
  TestClient bob(*router, clients, "c2");
  log_in(bob, "bob", "p");
  ASSERT_TRUE(bob.next().has_hello_ok());
  EXPECT_TRUE(ann.quiet());
  ann.publish_to("q", 1);
  bob.publish_to("q", 1);
  const auto publishes = n1.publishes();
  ASSERT_EQ(publishes.size(), 2u);
  EXPECT_NE(publishes[0].publish.producer_id(), publishes[1].publish.producer_id());
  // A second session of the same user replaces the first and keeps its producer identity.
  TestClient again(*router, clients, "c3");
  log_in(again, "ann", "p");
  ASSERT_TRUE(again.next().has_hello_ok());
  EXPECT_EQ(ann.next_close(), number(Code::kNotAllowed));
  again.publish_to("q", 2);
  EXPECT_EQ(n1.publishes().at(0).publish.producer_id(), publishes[0].publish.producer_id());
}

}  // namespace
}  // namespace segue::router
