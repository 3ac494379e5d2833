#include "router/catalog/access.h"
#include "common/names/mqtt_names.h"

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

namespace segue::router {
namespace {

class AccessTest : public testing::Test {
 protected:
  AccessTest() {
    v1::CatalogChange change;
    v1::UserDefinition& user = *change.mutable_user_set();
    user.set_name("ann");
    user.set_administrator(true);
    apply(change);
    user.set_name("bob");
    user.set_administrator(false);
    apply(change);
    grant("^made$", "^written$", "^read$");
  }

  void apply(const v1::CatalogChange& change) {
    v1::CatalogEntry entry;
    entry.set_index(state_.index().value + 1);
    *entry.add_changes() = change;
    state_.apply(entry);
  }

  void grant(const std::string& configure, const std::string& write, const std::string& read) {
    v1::CatalogChange change;
    v1::PermissionDefinition& permission = *change.mutable_permission_set();
    permission.set_vhost("/");
    permission.set_user("bob");
    permission.set_configure(configure);
    permission.set_write(write);
    permission.set_read(read);
    apply(change);
  }
  bool allowed(const v1::Request& request, const std::string& user = "bob") const {
    const Status status = check_request(state_, user, "/", request, budget_);
    EXPECT_TRUE(status.is_ok() || status.code() == Code::kAccessRefused) << status.to_string();
    return status.is_ok();
  }
  bool may_publish(const std::string& exchange, const std::string& key) const {
    v1::MessageHeader header;
    header.set_exchange(exchange);
    header.set_routing_key(key);
    return publish_refusal(state_, "bob", "/", header, budget_) == nullptr;
  }

  void grant_topics(const std::string& expression) {
    v1::CatalogChange change;
    change.mutable_user_set()->set_name("bob");
    v1::TopicPermission& topic = *change.mutable_user_set()->add_topic_permissions();
    topic.set_vhost("/");
    topic.set_exchange("amq.topic");
    topic.set_write(expression);
    topic.set_read(expression);
    apply(change);
  }
  static Principal device(const std::string& client_id, const std::string& user = "bob") {
    Principal principal(user);
    principal.client_id = client_id;
    principal.dialect = {.uses_internal_queues = true, .accepts_qos0_permissions = true};
    return principal;
  }
  bool may_subscribe(const Principal& principal, const std::string& key) const {
    return Rights(users_, principal).may_use_topic("/", Users::Right::kRead, "amq.topic", key);
  }

  CatalogState state_;
  mutable RoutingBudget budget_;
  const Users& users_ = state_.users();
};

TEST_F(AccessTest, EnteringAVirtualHostNeedsAPermission) {
  EXPECT_TRUE(check_vhost_access(users_, "bob", "/").is_ok());
  EXPECT_FALSE(check_vhost_access(users_, "bob", "other").is_ok());
  EXPECT_TRUE(check_vhost_access(users_, "ann", "other").is_ok());
  EXPECT_TRUE(check_vhost_access(users_, "", "other").is_ok());
}

TEST_F(AccessTest, PublishingNeedsWritePermissionOnTheExchangeOrQueue) {
  EXPECT_TRUE(may_publish("written", "any"));
  EXPECT_FALSE(may_publish("other", "written"));
  EXPECT_TRUE(may_publish("", "written"));
  EXPECT_FALSE(may_publish("", "other"));
  EXPECT_FALSE(may_publish("", ""));
  grant("", "^amq\\.default$", "");
  EXPECT_TRUE(may_publish("", "other"));
  EXPECT_TRUE(may_publish("", ""));
  EXPECT_FALSE(may_publish("other", ""));
}

TEST_F(AccessTest, PublishingToAReplyQueueNeedsNoPermission) {
  const std::string name = "amq.gen-0123456789abcdef";
  EXPECT_FALSE(may_publish("", name));
  v1::CatalogChange change;
  v1::QueueDefinition& queue = *change.mutable_queue_created();
  queue.set_id(1);
  queue.set_vhost("/");
  queue.set_name(name);
  apply(change);
  EXPECT_FALSE(may_publish("", name));
  queue.set_id(2);
  queue.set_exclusive(true);
  apply(change);
  EXPECT_TRUE(may_publish("", name));
  EXPECT_FALSE(may_publish("amq.direct", name));
  // A binding makes the queue a subscription.
  v1::BindingDefinition& binding = *change.mutable_binding_created();
  binding.set_number(1);
  binding.set_vhost("/");
  binding.set_exchange("amq.fanout");
  binding.set_queue(name);
  apply(change);
  EXPECT_FALSE(may_publish("", name));
}

TEST_F(AccessTest, RejectsAForgedUserId) {
  v1::MessageHeader header;
  header.set_exchange("written");
  header.mutable_properties()->set_user_id("bob");
  EXPECT_EQ(publish_refusal(state_, "bob", "/", header, budget_), nullptr);
  header.mutable_properties()->set_user_id("ann");
  EXPECT_EQ(publish_refusal(state_, "bob", "/", header, budget_)->status.code(),
            Code::kPreconditionFailed);
  EXPECT_EQ(publish_refusal(state_, "", "/", header, budget_), nullptr);
}

TEST_F(AccessTest, EachOperationNeedsItsPermission) {
  const auto check = [&](const char* right, auto make) {
    for (const std::string name : {"made", "written", "read", "none"}) {
      v1::Request request;
      make(request, name);
      EXPECT_EQ(allowed(request), name == right) << request.DebugString();
      EXPECT_TRUE(allowed(request, "ann"));
      EXPECT_TRUE(allowed(request, ""));
    }
  };
  using Request = v1::Request;
  using Name = const std::string&;
  check("made", [](Request& r, Name name) { r.mutable_queue_declare()->set_name(name); });
  check("made", [](Request& r, Name name) { r.mutable_queue_delete()->set_name(name); });
  check("made", [](Request& r, Name name) { r.mutable_exchange_declare()->set_name(name); });
  check("made", [](Request& r, Name name) { r.mutable_exchange_delete()->set_name(name); });
  check("read", [](Request& r, Name name) { r.mutable_consume()->set_queue(name); });
  check("read", [](Request& r, Name name) { r.mutable_get()->set_queue(name); });
  check("read", [](Request& r, Name name) { r.mutable_browse()->set_queue(name); });
  check("read", [](Request& r, Name name) { r.mutable_queue_purge()->set_name(name); });
  check("read", [](Request& r, Name name) { r.mutable_cancel_delayed()->set_queue(name); });
  check("written", [](Request& r, Name name) {
    r.mutable_bind()->set_exchange("read");
    r.mutable_bind()->set_queue(name);
  });
  check("read", [](Request& r, Name name) {
    r.mutable_unbind()->set_exchange(name);
    r.mutable_unbind()->set_to_exchange("written");
  });
}

TEST_F(AccessTest, ForwardingNeedsReadOnTheSourceAndWriteOnTheTarget) {
  v1::Request queue;
  queue.mutable_queue_declare()->set_name("made");
  auto& arguments = *queue.mutable_queue_declare()->mutable_arguments();
  arguments["x-dead-letter-exchange"].set_string_value("written");
  EXPECT_FALSE(allowed(queue));
  grant("^made$", "^written$", "^made$");
  EXPECT_TRUE(allowed(queue));
  arguments["x-dead-letter-exchange"].set_string_value("");
  EXPECT_FALSE(allowed(queue));
  arguments["x-dead-letter-routing-key"].set_string_value("written");
  EXPECT_TRUE(allowed(queue));

  v1::Request exchange;
  exchange.mutable_exchange_declare()->set_name("made");
  (*exchange.mutable_exchange_declare()->mutable_arguments())["alternate-exchange"]
      .set_string_value("written");
  EXPECT_TRUE(allowed(exchange));
  grant("^made$", "", "^made$");
  EXPECT_FALSE(allowed(exchange));
}

TEST_F(AccessTest, ServerNamedQueuesNeedPermissionButReplyConsumersDoNot) {
  v1::Request unnamed;
  unnamed.mutable_queue_declare();
  EXPECT_FALSE(allowed(unnamed));
  grant("^amq\\.gen-", "", "");
  EXPECT_TRUE(allowed(unnamed));
  v1::Request replies;
  replies.mutable_consume()->set_queue("amq.reply-to");
  EXPECT_TRUE(allowed(replies));
}

TEST_F(AccessTest, DisplacingAConsumerNeedsReadAndConfigure) {
  v1::Request request;
  request.mutable_consume()->set_queue("q");
  request.mutable_consume()->set_displace(true);
  grant("", ".*", ".*");
  EXPECT_FALSE(allowed(request));
  grant(".*", ".*", "");
  EXPECT_FALSE(allowed(request));
  grant(".*", "", ".*");
  EXPECT_TRUE(allowed(request));
}

TEST_F(AccessTest, KeepsDeathHeadersOnlyIfThePublisherCouldReachTheirQueues) {
  const auto kept = [&](const std::string& user, const std::string& name, const char* queue) {
    v1::MessageHeader header;
    (*header.mutable_properties()->mutable_headers())[name].set_string_value(queue);
    const bool removed = remove_untrusted_history(users_, user, "/", header, budget_);
    EXPECT_EQ(removed, header.properties().headers().empty());
    return !removed;
  };
  for (const std::string name : {"x-death", "x-first-death-queue", "x-last-death-queue"}) {
    EXPECT_FALSE(kept("bob", name, "read"));
    EXPECT_EQ(kept("bob", name, "written"), name != "x-death");
    EXPECT_TRUE(kept("ann", name, "read"));
    EXPECT_TRUE(kept("", name, "read"));
  }
  EXPECT_TRUE(kept("bob", "other", "read"));
  grant("", "^amq\\.default$", "");
  EXPECT_TRUE(kept("bob", "x-death", "read"));
}

TEST_F(AccessTest, AClientIdIsLiteralTextInATopicPermission) {
  grant_topics("^devices\\.{client_id}\\.|^{username}$");
  EXPECT_TRUE(may_subscribe(device("d1"), "devices.d1.#"));
  EXPECT_FALSE(may_subscribe(device("d2"), "devices.d1.#"));
  for (const std::string id :
       {"d[12]", "x|", "x)|(", "\\w\\w", "{username}", "d1?", "\\Q", "é", "d.", "gw.example.com"}) {
    EXPECT_TRUE(may_subscribe(device(id), "devices." + id + ".x")) << id;
    EXPECT_FALSE(may_subscribe(device(id), "devices.d1.x")) << id;
    EXPECT_FALSE(may_subscribe(device(id), "devices.bob.x")) << id;
  }
  for (const std::string id : {"#", "*", "+", "d1.#", "d1/+"}) {
    EXPECT_FALSE(may_subscribe(device(id), "devices." + id + ".x")) << id;
    EXPECT_FALSE(may_subscribe(device(id), routing_key_of_topic("devices/" + id + "/x"))) << id;
    EXPECT_FALSE(may_subscribe(device(id), "devices..x")) << id;
    EXPECT_TRUE(may_subscribe(device(id), "bob")) << id;
  }
  EXPECT_FALSE(may_subscribe("bob", "devices.d1.x"));
  EXPECT_FALSE(may_subscribe("bob", "devices..x"));
}

TEST_F(AccessTest, ASessionFollowsChangesOfAPatternWithItsClientId) {
  const Principal session = device("d1");
  grant_topics("^old\\.{client_id}$");
  EXPECT_TRUE(may_subscribe(session, "old.d1"));
  grant_topics("^new\\.{client_id}$");
  EXPECT_FALSE(may_subscribe(session, "old.d1"));
  EXPECT_TRUE(may_subscribe(session, "new.d1"));
}

TEST_F(AccessTest, OnlyMqttSessionsAndAdministratorsUseInternalQueues) {
  grant(".*", ".*", ".*");
  grant_topics("^$");
  // An administrator, an anonymous session, a user with all rights, and that user's MQTT session.
  const Principal principals[] = {"ann", "", "bob", device("d1")};
  const std::pair<const char*, const char*> rows[] = {
      {"...M", "queue_declare {name: 'amq.mqtt.retained'}"},
      {"...M", "queue_declare {name: 'amq.mqtt.retained' paused: true}"},
      {"ANUM", "queue_declare {name: 'amq.mqtt.retained' passive: true}"},
      {"AN.M", "browse {queue: 'amq.mqtt.sessions'}"},
      {"AN..", "consume {queue: 'amq.mqtt.retained'}"},
      {"AN..", "get {queue: 'amq.mqtt.retained'}"},
      {"AN..", "queue_purge {name: 'amq.mqtt.retained'}"},
      {"AN..", "queue_delete {name: 'amq.mqtt.retained'}"},
      {"AN..", "remove_message {queue: 'amq.mqtt.retained'}"},
      {"AN..", "bind {exchange: 'amq.fanout' queue: 'amq.mqtt.retained'}"},
      {"AN.M", "bind {exchange: 'amq.topic' queue: 'q' routing_key: '$share/'}"}};
  for (const auto& [expected, text] : rows) {
    v1::Request request;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &request));
    std::string roles;
    for (const Principal& principal : principals)
      roles += check_request(state_, principal, "/", request, budget_) ? "ANUM"[roles.size()] : '.';
    EXPECT_EQ(roles, expected) << text;
  }
  v1::MessageHeader header;
  header.set_exchange("amq.topic");
  header.set_routing_key("forbidden");
  header.set_direct_queue(kMqttRetainedQueue);
  EXPECT_EQ(publish_refusal(state_, device("d1"), "/", header, budget_), nullptr);
  EXPECT_NE(publish_refusal(state_, "bob", "/", header, budget_), nullptr);
  v1::MessageHeader moved;
  moved.set_is_moved(true);
  moved.set_direct_queue(kMqttRetainedQueue);
  EXPECT_NE(publish_refusal(state_, "bob", "/", moved, budget_), nullptr);
  header.set_direct_queue("q");
  EXPECT_NE(publish_refusal(state_, device("d1"), "/", header, budget_), nullptr);
}

}  // namespace
}  // namespace segue::router
