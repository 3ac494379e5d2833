#include "common/definitions/definitions.h"

#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <fstream>

#include "common/crypto/password.h"
#include "common/json/reader/field_json.h"

namespace segue {
namespace {

constexpr char kRabbit[] = R"({
  "rabbit_version": "3.10.8",
  "users": [{"name": "guest"}],
  "vhosts": [{"name": "/"}, {"name": "shop"}],
  "policies": [{"name": "p", "vhost": "/", "pattern": "^a", "priority": 2,
    "apply-to": "quorum_queues", "definition": {"max-length": 5, "ha-mode": "all"}},
    {"name": "mirrors", "vhost": "/", "pattern": ".", "definition": {"ha-mode": "all"}}],
  "queues": [
    {"name": "orders", "vhost": "/", "durable": true, "auto_delete": false,
     "arguments": {"x-queue-type": "quorum", "x-delivery-limit": 5}},
    {"name": "old", "vhost": "/", "durable": false, "auto_delete": true, "arguments": []},
    {"name": "log", "vhost": "/", "durable": true, "arguments": {"x-queue-type": "stream"}},
    {"name": "amq.gen-xyz", "vhost": "/", "durable": false, "arguments": {}},
    {"name": "theirs", "vhost": "shop", "durable": true, "arguments": {}}
  ],
  "exchanges": [
    {"name": "amq.topic", "vhost": "/", "type": "topic"},
    {"name": "events", "vhost": "/", "type": "topic", "durable": true, "auto_delete": false,
     "internal": false, "arguments": {"alternate-exchange": "lost", "x-odd": 1}},
    {"name": "later", "vhost": "/", "type": "x-delayed-message", "durable": true,
     "arguments": {"x-delayed-type": "direct"}},
    {"name": "odd", "vhost": "/", "type": "x-delayed-message", "durable": true,
     "arguments": {"x-delayed-type": "x-recent-history"}}
  ],
  "bindings": [
    {"source": "", "vhost": "/", "destination": "orders", "destination_type": "queue",
     "routing_key": "orders", "arguments": {}},
    {"source": "events", "vhost": "/", "destination": "orders", "destination_type": "queue",
     "routing_key": "order.#", "arguments": {}},
    {"source": "amq.topic", "vhost": "/", "destination": "events", "destination_type": "exchange",
     "routing_key": "#", "arguments": {}},
    {"source": "later", "vhost": "/", "destination": "orders", "destination_type": "queue",
     "routing_key": "k", "arguments": {}},
    {"source": "odd", "vhost": "/", "destination": "orders", "destination_type": "queue",
     "routing_key": "k", "arguments": {}},
    {"source": "events", "vhost": "/", "destination": "log", "destination_type": "queue",
     "routing_key": "k", "arguments": {}}
  ]
})";

constexpr char kSome[] =
    R"({"exchanges": [{"name": "events \"1\"", "type": "topic", "internal": true,
                 "arguments": {"alternate-exchange": "lost"}}],
  "queues": [{"name": "q", "durable": false, "auto_delete": true,
              "arguments": {"x-max-priority": 5}}, {"name": "\u00e4"}],
  "policies": [{"name": "p", "pattern": "^q", "apply-to": "queues", "priority": -3,
                "definition": {"max-length": 5}}],
  "bindings": [
    {"source": "events \"1\"", "destination": "q", "routing_key": "a.*", "arguments": {"x": null}},
    {"source": "amq.fanout", "destination_type": "exchange", "destination": "events \"1\""}]})";

/// Parses a definitions document like `segue definitions import --from-vhost`.
Result<ReadDefinitions> read_one(std::string_view text, const std::string& from_vhost = "/") {
  return read_definitions(text, {"/", from_vhost});
}
Definitions some() {
  const auto read = read_one(kSome);
  EXPECT_TRUE(read) << read.status().message();
  return read ? read->definitions : Definitions();
}
std::string json_of(const FieldMap& fields) {
  JsonWriter json;
  write_fields(json, fields);
  return json.take();
}
void set(FieldMap* fields, const char* name, std::int64_t value) {
  (*fields)[name].set_int_value(value);
}
v1::QueueDefinition& queue_of(Definitions& definitions, const std::string& name) {
  v1::QueueDefinition& queue = definitions.queues[{"/", name}];
  queue.set_vhost("/");
  queue.set_name(name);
  return queue;
}

std::string error_of(const std::string& text) {
  const auto read = read_one(text);
  EXPECT_FALSE(read) << text;
  return read ? "" : read.status().message();
}

TEST(Definitions, RoundTrip) {
  const std::string text = definitions_json(some());
  const auto read = read_one(text);
  ASSERT_TRUE(read) << read.status().message();
  EXPECT_TRUE(compare_definitions(read->definitions, some(), "/").none());
  EXPECT_EQ(definitions_json(read->definitions), text);
  EXPECT_TRUE(read->notes.empty());
  EXPECT_FALSE(read->from_rabbitmq);
  const auto nothing = read_one(definitions_json(Definitions()));
  ASSERT_TRUE(nothing) << nothing.status().message();
  EXPECT_TRUE(compare_definitions(nothing->definitions, {}, "/").none());
}

TEST(Definitions, DifferencesShowDesiredAndCurrentValues) {
  Definitions current = some();
  Definitions wanted = some();
  queue_of(wanted, "new");
  queue_of(current, "old");
  set(queue_of(wanted, "q").mutable_arguments(), "x-expires", 10);
  queue_of(wanted, "q").set_durable(true);
  set(queue_of(current, "q").mutable_arguments(), "x-consumer-timeout", 7);
  wanted.bindings.pop_back();
  wanted.bindings.push_back(wanted.bindings.front());
  wanted.bindings.back().set_routing_key("b");
  wanted.bindings.back().clear_arguments();
  const DefinitionDifferences differences = compare_definitions(wanted, current, "/");
  EXPECT_EQ(differences.missing,
            (std::vector<std::string>{"queue 'new'",
                                      "binding of exchange 'events \"1\"' to queue "
                                      "'q' with key 'b'"}));
  EXPECT_EQ(differences.surplus,
            (std::vector<std::string>{"queue 'old'",
                                      "binding of exchange 'amq.fanout' to exchange "
                                      "'events \"1\"' with key ''"}));
  ASSERT_EQ(differences.different.size(), 1u);
  EXPECT_EQ(differences.different[0],
            "queue 'q': durable is false, wanted true; x-consumer-timeout is 7, wanted not set; "
            "x-expires is not set, wanted 10");
}

TEST(Definitions, ErrorsLocateTheInvalidMember) {
  EXPECT_NE(error_of("").find("empty file"), std::string::npos) << error_of("");
  EXPECT_NE(error_of("[]").find("an array"), std::string::npos) << error_of("[]");
  EXPECT_NE(
      error_of(R"({"segue_definitions":2, "queues": []})").find("export the definitions again"),
      std::string::npos);
  const auto with = [](const std::string& rest) { return error_of("{" + rest + "}"); };
  EXPECT_TRUE(with(R"("queue": [])").starts_with("the document has an unknown member 'queue'"));
  EXPECT_EQ(with(R"("queues": {})"), "queues is an object; it must be a list");
  EXPECT_EQ(with(R"("queues": [7])"), "queues[0] is a number; it must be an object");
  EXPECT_EQ(with(R"("queues": [{"name": "a"}, {"durable": true}])"),
            "queues[1].name is missing; it must be a string");
  EXPECT_EQ(with(R"("queues": [{"name": "a", "durable": 1}])"),
            "queues[0].durable is a number; it must be true or false");
  EXPECT_EQ(with(R"("bindings": [{"source": "e", "destination": "q", "destination_type": "q"}])"),
            "bindings[0].destination_type must be 'queue' or 'exchange'");
}

TEST(Definitions, AnUnknownFieldIsAnErrorUnlessTheDocumentStatesAVersion) {
  for (const auto& [list, path] : std::map<std::string, std::string>{
           {R"("odd": 1)", "the document"},
           {R"("odd": ["a comment"])", "the document"},
           {R"("vhosts": [{"name": "v", "odd": 1}])", "vhosts[0]"},
           {R"("queues": [{"name": "a"}, {"name": "b", "odd": 1}, {"name": "c", "odd": 1}])",
            "queues[1]"},
           {R"("users": [{"name": "u", "odd": true}])", "users[0]"},
           {R"("parameters": [{"name": "p", "component": "operator_policy",
                               "value": {"pattern": "", "odd": 1}}])",
            "parameters[0].value"}}) {
    const std::string text = R"({"rabbit_version": "4.2.5", )" + list + "}";
    const std::string error = read_definitions("{" + list + "}", {}).status().message();
    EXPECT_TRUE(error.starts_with(path + " has an unknown member 'odd'")) << error;
    const auto read = read_definitions(text, {});
    ASSERT_TRUE(read) << text;
    ASSERT_EQ(read->notes.size(), 1u) << text;
    EXPECT_EQ(read->notes[0].object, path);
    EXPECT_STREQ(read->notes[0].kind(), "warning");
    EXPECT_TRUE(read_definitions(text, {.mode = ReadDefinitionsOptions::Mode::kMigration})) << text;
  }
}

TEST(Definitions, AcceptTheFieldsThatRabbitMqExports) {
  const auto read = read_definitions(R"({"rabbit_version": "4.2.5", "rabbitmq_version": "4.2.5",
    "product_name": "RabbitMQ", "product_version": "4.2.5", "rabbitmq_definition_format": "cluster",
    "original_cluster_name": "c", "original_vhost_name": "v", "explanation": "", "description": "",
    "metadata": {"tags": []}, "limits": [],
    "vhosts": [{"name": "v", "description": "d", "tags": ["t"], "default_queue_type": "classic",
                "limits": [], "metadata": {"protected_from_deletion": true}}],
    "queues": [{"name": "q", "vhost": "v", "type": "classic"}]})",
                                     {});
  ASSERT_TRUE(read) << read.status().message();
  EXPECT_TRUE(read->notes.empty());
  EXPECT_EQ(json_of(read->definitions.vhosts.at("v").metadata().fields()),
            R"({"default_queue_type":"classic","description":"d","protected_from_deletion":true,)"
            R"("tags":["t"]})");
}

TEST(Definitions, RefuseAHandwrittenFileOfWhichSomethingWouldBeLost) {
  const std::map<std::string, std::string> reasons = {
      {R"("queues": [{"name": "a", "arguments": {"x-max-lenght": 1}}])", "'x-max-length'?"},
      {R"("queues": [{"name": "a", "arguments": {"x-retry-delay": "5s"}}])", "an integer"},
      {R"("queues": [{"name": "a", "type": "quorom"}])", "'quorom'"},
      {R"("queues": [{"name": "a", "type": "stream", "arguments": {"x-queue-type": "quorum"}}])",
       "'stream'"},
      {R"("queues": [{"name": "a"}, {"name": "a"}])", "twice"},
      {R"("vhosts": [{"name": "v", "limits": {"max-queues": "5"}}])", "integer"},
      {R"("vhosts": [{"name": "v", "limits": {"max_queues": 5}}])", "'max_queues'"},
      {R"("policies": [{"name": "p", "pattern": "", "definition": {"ttl": 1}}])", "'ttl'"}};
  for (const auto& [list, reason] : reasons) {
    const std::string error = read_definitions("{" + list + "}", {}).status().message();
    EXPECT_NE(error.find("] cannot be imported as written"), std::string::npos) << list;
    EXPECT_NE(error.find(reason), std::string::npos) << error;
    EXPECT_TRUE(read_definitions(R"({"rabbit_version": "4", )" + list + "}", {})) << list;
  }
}

TEST(Definitions, AHandwrittenFileMayUseFeaturesOfRabbitMq) {
  const auto read = read_definitions(
      R"({"policies": [{"name": "p", "pattern": "", "definition": {"federation-upstream": "u"}}],
          "parameters": [{"name": "s", "component": "shovel", "value": {}}],
          "exchanges": [{"name": "x", "type": "x-recent-history"}], "queues": [{"name": "q"}],
          "bindings": [{"source": "x", "destination": "q"}]})",
      {});
  ASSERT_TRUE(read) << read.status().message();
  EXPECT_EQ(std::ranges::count(read->notes, true, &DefinitionNote::left_out), 4);
  EXPECT_EQ(read->definitions.queues.size(), 1u);
}

TEST(Definitions, IncludeUsersAndPermissions) {
  Definitions definitions = some();
  definitions.vhosts["/"].set_name("/");
  definitions.users["zoe"].set_name("zoe");
  definitions.users["zoe"].set_administrator(true);
  definitions.users["zoe"].set_password_hash(hash_password("abc"));
  definitions.users["bob"].set_name("bob");
  definitions.users["bob"].set_password_hash(hash_password("def"));
  v1::PermissionDefinition& permission = definitions.permissions[{"/", "bob"}];
  permission.set_vhost("/");
  permission.set_user("bob");
  permission.set_read("^q$");
  for (const std::string& text : {definitions_json(definitions), definitions_yaml(definitions)}) {
    const auto read = read_definitions(text, {});
    ASSERT_TRUE(read) << read.status().message();
    EXPECT_EQ(definitions_json(read->definitions), definitions_json(definitions));
  }
  // The administrator must be created first, then the other users, then the permissions.
  const std::vector<DefinedObject> objects = objects_of(definitions, "/");
  const std::size_t count = objects.size();
  EXPECT_EQ(objects[count - 3].text, "user 'zoe'");
  EXPECT_EQ(objects[count - 2].text, "user 'bob'");
  EXPECT_EQ(objects[count - 1].text, "permission of user 'bob'");

  Definitions current = definitions;
  current.users["bob"].set_password_hash("other");
  current.users["eve"].set_name("eve");
  current.permissions[{"/", "bob"}].set_read("");
  const DefinitionDifferences differences = compare_definitions(definitions, current, "/");
  EXPECT_EQ(differences.different,
            (std::vector<std::string>{"user 'bob': password_hash differs",
                                      "permission of user 'bob': read is '', wanted '^q$'"}));
  EXPECT_EQ(differences.surplus, (std::vector<std::string>{"user 'eve'"}));
  // If the document lists no users, the comparison does not report existing users as surplus.
  Definitions silent = some();
  silent.vhosts = definitions.vhosts;
  EXPECT_TRUE(compare_definitions(silent, current, "/").none());
}

TEST(Definitions, ImportRabbitMqUsersWithPasswords) {
  const auto read = read_definitions(R"({"rabbit_version": "3.12",
    "vhosts": [{"name": "/"}],
    "users": [
      {"name": "guest", "tags": ["administrator"],
       "password_hash": "c2FsdDRwMuw4kgNZhm0cEYx1m4NAR6BCdplxDdFbnDjbRIKq"},
      {"name": "ann", "tags": "administrator,monitoring",
       "password_hash": "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"},
      {"name": "bob", "tags": [], "hashing_algorithm": "rabbit_password_hashing_sha256",
       "password_hash": "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"},
      {"name": "old", "tags": [], "hashing_algorithm": "rabbit_password_hashing_md5",
       "password_hash": "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"},
      {"name": "certificate", "tags": [], "password_hash": ""}],
    "permissions": [
      {"user": "bob", "vhost": "/", "configure": "", "write": ".*", "read": "^q"},
      {"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
    "topic_permissions": [
      {"user": "bob", "vhost": "/", "exchange": "e", "write": "^a", "read": ""}]})",
                                     {});
  ASSERT_TRUE(read) << read.status().message();
  const Definitions& taken = read->definitions;
  ASSERT_EQ(taken.users.size(), 4u);
  EXPECT_EQ(taken.users.at("certificate").password_hash(), "");
  EXPECT_EQ(taken.users.at("bob").topic_permissions(0).write(), "^a");
  EXPECT_TRUE(taken.users.at("ann").administrator());
  EXPECT_FALSE(taken.users.at("bob").administrator());
  EXPECT_TRUE(verify_password("test12", taken.users.at("bob").password_hash()));
  ASSERT_EQ(taken.permissions.size(), 2u);
  EXPECT_EQ(taken.permissions.at({"/", "bob"}).read(), "^q");
  std::map<std::string, bool> notes;
  for (const DefinitionNote& note : read->notes) notes[note.object] = note.left_out;
  const std::map<std::string, bool> expected = {
      {"user 'guest'", false}, {"user 'old'", true}, {"user 'certificate'", false}};
  EXPECT_EQ(notes, expected);
}

TEST(Definitions, ImportSupportedRabbitMqObjectsAndReportTheRest) {
  const auto read = read_one(kRabbit);
  ASSERT_TRUE(read) << read.status().message();
  EXPECT_TRUE(read->from_rabbitmq);
  const Definitions& taken = read->definitions;
  ASSERT_EQ(taken.queues.size(), 3u);
  EXPECT_EQ(json_of(taken.queues.at({"/", "log"}).arguments()), R"({"x-queue-type":"stream"})");
  EXPECT_EQ(json_of(taken.queues.at({"/", "orders"}).arguments()),
            R"({"x-delivery-limit":5,"x-queue-type":"quorum"})");
  EXPECT_TRUE(taken.queues.at({"/", "old"}).auto_delete());
  EXPECT_FALSE(taken.queues.at({"/", "old"}).durable());
  ASSERT_EQ(taken.exchanges.size(), 2u);
  EXPECT_EQ(json_of(taken.exchanges.at({"/", "events"}).arguments()),
            "{\"alternate-exchange\":\"lost\"}");
  EXPECT_EQ(taken.exchanges.at({"/", "later"}).type(), "x-delayed-message");
  EXPECT_EQ(json_of(taken.exchanges.at({"/", "later"}).arguments()),
            R"({"x-delayed-type":"direct"})");
  ASSERT_EQ(taken.bindings.size(), 4u);
  EXPECT_EQ(taken.bindings[3].queue(), "log");
  EXPECT_EQ(taken.bindings[0].routing_key(), "order.#");
  EXPECT_EQ(taken.bindings[1].to_exchange(), "events");
  EXPECT_EQ(taken.bindings[2].exchange(), "later");
  ASSERT_EQ(taken.policies.size(), 2u);
  const v1::PolicyDefinition& policy = taken.policies.at({"/", "p"});
  EXPECT_EQ(policy.pattern(), "^a");
  EXPECT_EQ(policy.priority(), 2);
  EXPECT_EQ(policy.apply_to(), "quorum_queues");
  EXPECT_EQ(json_of(policy.definition()), R"({"ha-mode":"all","max-length":5})");
  std::map<std::string, bool> notes;
  for (const DefinitionNote& note : read->notes) notes[note.object] = note.left_out;
  const std::map<std::string, bool> expected = {
      {"queue 'amq.gen-xyz'", true},
      {"quorum queue 'orders'", false},
      {"virtual host 'shop'", true},
      {"exchange 'events'", true},
      {"exchange 'odd'", true},
      {"users", true},
      {"binding of exchange 'odd' to queue 'orders' with key 'k'", true}};
  EXPECT_EQ(notes, expected);
}

TEST(Definitions, SkipAndReportInvalidRabbitMqSettings) {
  const auto read = read_one(R"({"rabbit_version": "3", "queues": [{"name": "q", "vhost": "/",
    "arguments": {"x-delivery-limit": -1, "x-of-a-plugin": 1, "x-max-length": 5}}]})");
  ASSERT_TRUE(read) << read.status().message();
  EXPECT_EQ(json_of(read->definitions.queues.at({"/", "q"}).arguments()), "{\"x-max-length\":5}");
  EXPECT_EQ(read->notes.size(), 2u);
}

TEST(Definitions, ImportASelectedVirtualHost) {
  const auto read = read_one(kRabbit, "shop");
  ASSERT_TRUE(read) << read.status().message();
  ASSERT_EQ(read->definitions.queues.size(), 1u);
  EXPECT_TRUE(read->definitions.queues.contains({"/", "theirs"}));
  EXPECT_TRUE(read->definitions.bindings.empty());
}

TEST(Definitions, ImportAllRabbitMqVirtualHostsWithLimits) {
  const auto read = read_definitions(
      R"({"rabbit_version": "3.12",
        "vhosts": [{"name": "/", "limits": []}, {"name": "shop", "limits": {"max-queues": 7}},
                   {"name": "old"}],
        "parameters": [{"component": "vhost-limits", "name": "limits", "vhost": "old",
                        "value": {"max-connections": 3, "max-queues": -1}},
                       {"component": "shovel", "name": "s", "vhost": "/", "value": {}}],
        "queues": [{"name": "q", "vhost": "/"}, {"name": "q", "vhost": "shop"}],
        "exchanges": [{"name": "e", "vhost": "shop", "type": "x-odd"}],
        "bindings": [{"source": "e", "vhost": "shop", "destination": "q"},
                     {"source": "amq.topic", "vhost": "old", "destination": "r"}]})",
      {"/", std::nullopt});
  ASSERT_TRUE(read) << read.status().message();
  const Definitions& taken = read->definitions;
  ASSERT_EQ(taken.vhosts.size(), 3u);
  EXPECT_EQ(taken.vhosts.at("shop").max_queues(), 7u);
  EXPECT_FALSE(taken.vhosts.at("old").has_max_queues());
  EXPECT_EQ(taken.vhosts.at("old").max_sessions(), 3u);
  EXPECT_TRUE(taken.queues.contains({"/", "q"}) && taken.queues.contains({"shop", "q"}));
  ASSERT_EQ(taken.bindings.size(), 1u);
  EXPECT_EQ(taken.bindings[0].vhost(), "old");
  std::map<std::string, bool> notes;
  for (const DefinitionNote& note : read->notes) notes[note.object] = note.left_out;
  const std::map<std::string, bool> expected = {
      {"virtual host 'old'", false},
      {"shovel 's'", true},
      {"exchange 'e' of virtual host 'shop'", true},
      {"binding of exchange 'e' to queue 'q' with key '' of virtual host 'shop'", true}};
  EXPECT_EQ(notes, expected);
}

TEST(Definitions, RoundTripAndCompareMultipleVirtualHosts) {
  const std::string text =
      R"({"vhosts": [{"name": "shop", "limits": {"max-queues": 7, "max-bytes": 100}}, {"name": "/"}],
    "queues": [{"name": "q", "vhost": "shop"}, {"name": "q"}]})";
  const auto read = read_definitions(text, {});
  ASSERT_TRUE(read) << read.status().message();
  const auto again = read_definitions(definitions_json(read->definitions), {});
  ASSERT_TRUE(again) << again.status().message();
  EXPECT_TRUE(compare_definitions(again->definitions, read->definitions, "/").none());
  EXPECT_TRUE(
      compare_definitions(read_definitions(definitions_yaml(read->definitions), {})->definitions,
                          read->definitions, "/")
          .none());

  Definitions current = read->definitions;
  current.vhosts["shop"].set_max_queues(8);
  current.queues.erase({"shop", "q"});
  current.vhosts["more"].set_name("more");
  const DefinitionDifferences differences = compare_definitions(read->definitions, current, "/");
  EXPECT_EQ(differences.missing, std::vector<std::string>{"queue 'q' of virtual host 'shop'"});
  EXPECT_EQ(differences.different,
            std::vector<std::string>{"virtual host 'shop': max-queues is 8, wanted 7"});
  EXPECT_EQ(differences.surplus, std::vector<std::string>{"virtual host 'more'"});
}

TEST(Definitions, UnsetDefaultVirtualHostLimitsCountAsMissing) {
  Definitions wanted;
  wanted.vhosts["/"].set_name("/");
  wanted.vhosts["/"].set_max_queues(5);
  EXPECT_EQ(compare_definitions(wanted, {}, "/").missing,
            std::vector<std::string>{"limits of virtual host '/'"});
  Definitions current = wanted;
  current.vhosts["/"].set_max_queues(6);
  EXPECT_EQ(compare_definitions(wanted, current, "/").different.size(), 1u);
}

TEST(Definitions, UnknownVirtualHostErrorListsAvailableOnes) {
  const auto read = read_one(kRabbit, "none");
  ASSERT_FALSE(read);
  EXPECT_NE(read.status().message().find("'/', 'shop'"), std::string::npos)
      << read.status().message();
}

TEST(Definitions, AcceptBindingsToObjectsOutsideTheDocument) {
  const auto read = read_one(
      R"({"rabbit_version": "3", "bindings": [{"source": "amq.direct", "destination": "here",
          "destination_type": "queue", "routing_key": "k", "arguments": {}}]})");
  ASSERT_TRUE(read) << read.status().message();
  ASSERT_EQ(read->definitions.bindings.size(), 1u);
  EXPECT_EQ(read->definitions.bindings[0].queue(), "here");
}

TEST(Definitions, ErrorsIncludeTheFileName) {
  const auto none = load_definitions("/does/not/exist.json");
  ASSERT_FALSE(none);
  EXPECT_NE(none.status().message().find("/does/not/exist.json': No such file"), std::string::npos)
      << none.status().message();
  EXPECT_NE(error_of("{\n\"queues\": [],\n]}").find("line 3"), std::string::npos);
}

TEST(Definitions, StartupFileMustBeRegularAndBounded) {
  const std::string path = testing::TempDir() + "/definitions." + std::to_string(::getpid());
  ASSERT_EQ(::mkfifo(path.c_str(), 0600), 0);
  EXPECT_NE(load_definitions(path).status().message().find(path + "': Is a pipe"),
            std::string::npos);
  ASSERT_EQ(::unlink(path.c_str()), 0);
  std::ofstream(path) << R"({"queues": []})";
  EXPECT_TRUE(load_definitions(path));
  ASSERT_EQ(::truncate(path.c_str(), kMaxDefinitionsBytes + 1), 0);
  EXPECT_NE(
      load_definitions(path).status().message().find("has 134217729 bytes; the limit is 134217728"),
      std::string::npos);
  ASSERT_EQ(::unlink(path.c_str()), 0);
}

TEST(Definitions, NotesFollowDocumentOrder) {
  std::string arguments;
  std::vector<std::string> names;
  for (int i = 0; i < 20; ++i) {
    names.push_back("x-odd-" + std::to_string((i * 7) % 20));
    arguments += (i == 0 ? "\"" : ", \"") + names.back() + "\": 1";
  }
  const auto read = read_one(R"({"rabbit_version": "3", "exchanges": [{"name": "e",
      "vhost": "/", "type": "topic", "arguments": {)" +
                             arguments + "}}]}");
  ASSERT_TRUE(read) << read.status().message();
  ASSERT_EQ(read->notes.size(), names.size());
  for (std::size_t i = 0; i < names.size(); ++i) {
    EXPECT_NE(read->notes[i].text.find("'" + names[i] + "'"), std::string::npos) << i;
  }
}

TEST(Definitions, ReaderSurvivesCorruptInput) {
  const std::string whole = kRabbit;
  for (std::size_t cut = 0; cut < whole.size(); cut += 7) {
    EXPECT_FALSE(read_one(whole.substr(0, cut))) << cut;
  }
  const std::string own = definitions_json(some());
  for (std::size_t at = 0; at < own.size(); ++at) {
    std::string odd = own;
    odd[at] = '\x7F';
    (void)read_one(odd);
  }
}

TEST(Definitions, ImportHandwrittenRabbitMqFilesCompletely) {
  const auto read = read_definitions(
      "\xEF\xBB\xBF"
      R"({
    "users": [{"name": "app", "password": "made-up", "hashing_algorithm": null,
               "tags": "management, administrator", "limits": {}}],
    "permissions": [{"user": "existing", "vhost": "/", "read": ".*"}],
    "global_parameters": [{"name": "cluster_name", "value": "c"}],
    "queues": [{"name": "q", "type": "classic", "arguments": null}], "policies": null})",
      {});
  ASSERT_TRUE(read) << read.status().message();
  for (const DefinitionNote& note : read->notes) EXPECT_FALSE(note.left_out) << note.object;
  const Definitions& taken = read->definitions;
  EXPECT_TRUE(taken.users.at("app").administrator());
  EXPECT_TRUE(verify_password("made-up", taken.users.at("app").password_hash()));
  EXPECT_TRUE(taken.permissions.contains({"/", "existing"}));
  EXPECT_TRUE(taken.queues.contains({"/", "q"}));
}

TEST(Definitions, KeepUserTags) {
  const auto read = read_definitions(
      R"({"users": [{"name": "u", "password": "p", "tags": "z, administrator,a"}]})", {});
  ASSERT_TRUE(read) << read.status().message();
  EXPECT_TRUE(read->notes.empty());
  const std::string exported = definitions_json(read->definitions);
  EXPECT_NE(exported.find(R"("tags":["z","administrator","a"])"), std::string::npos) << exported;
  auto again = read_definitions(exported, {});
  ASSERT_TRUE(again) << again.status().message();
  EXPECT_TRUE(compare_definitions(again->definitions, read->definitions, "/").none());
  again->definitions.users.at("u").clear_tags();
  EXPECT_EQ(compare_definitions(again->definitions, read->definitions, "/").different,
            std::vector<std::string>{
                "user 'u': tags is ['z', 'administrator', 'a'], wanted ['administrator']"});
}

TEST(Definitions, ImportSegueSettingsInRabbitMqFormat) {
  const std::string hash = hash_password("made-up");
  const auto read = read_definitions(R"({
    "vhosts": [{"name": "v", "limits": {"max-bytes": 9}}],
    "policies": [{"name": "p", "vhost": "v", "pattern": ".", "definition": {"retry-delay": 5}}],
    "users": [{"name": "u", "hashing_algorithm": "segue_password_hashing_argon2id",
               "password_hash": ")" + hash +
                                         R"("}]})",
                                     {});
  ASSERT_TRUE(read) << read.status().message();
  EXPECT_TRUE(read->notes.empty());
  EXPECT_EQ(read->definitions.vhosts.at("v").max_bytes(), 9u);
  EXPECT_EQ(json_of(read->definitions.policies.at({"v", "p"}).definition()), "{\"retry-delay\":5}");
  EXPECT_EQ(read->definitions.users.at("u").password_hash(), hash);
}

TEST(Definitions, ImportRabbitMqSha512Hashes) {
  const auto read = read_definitions(R"({"users": [{"name": "app", "password_hash":
    "c2FsdMy6QPJWpEr6wZlW774w7ybIL9awRjDiKi6gOJtvNWKQ+N/S/auq1ao3bWmIJREoSb5mPzLzJTGxgQCo6IFqx7E=",
    "hashing_algorithm": "rabbit_password_hashing_sha512"}]})",
                                     {});
  ASSERT_TRUE(read) << read.status().message();
  EXPECT_TRUE(verify_password("made-up", read->definitions.users.at("app").password_hash()));
  EXPECT_FALSE(verify_password("other", read->definitions.users.at("app").password_hash()));
}

TEST(Definitions, ReportEverySkippedRabbitMqSettingAsLeftOut) {
  for (const std::string text : {
           R"({"queues": [{"name": "q", "arguments": {"x-of-a-plugin": 1}}]})",
           R"({"queues": [], "limits": {"max-queues": 1}})",
           R"({"queues": [], "global_parameters": [{"name": "mqtt_default_vhosts"}]})",
           R"({"users": [{"name": "u", "password_hash": "malformed"}]})",
           R"({"users": [{"name": "u", "password": "p", "limits": {"max-queues": 1}}]})",
           R"({"policies": [{"name": "p", "pattern": ".",
               "definition": {"max-length": 1, "federation-upstream": "u"}}]})",
       }) {
    const auto read = read_definitions(R"({"rabbit_version": "4", )" + text.substr(1), {});
    ASSERT_TRUE(read) << read.status().message();
    ASSERT_EQ(read->notes.size(), 1u) << text;
    EXPECT_TRUE(read->notes[0].left_out) << text;
  }
}

}  // namespace
}  // namespace segue
