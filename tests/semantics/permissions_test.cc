// Rule 5 of docs/reference/semantics/: operations without permission are refused (403).

#include <fstream>
#include <optional>
#include <regex>

#include "tests/fakes/eventually.h"
#include "tests/semantics/tool_fixture.h"

namespace segue::client {
namespace {

class Permissions : public ToolSemantics {
 protected:
  /// Creates the first administrator. The fixture's session continues as that user.
  void SetUp() override {
    ToolSemantics::SetUp();
    user("ann", "a", "administrator: true");
  }

  void user(const std::string& name, const std::string& password, const std::string& fields = "") {
    const auto created = set_user(admin(), name, password, fields);
    ASSERT_TRUE(created) << created.error().to_string();
  }
  /// `permission` is the fields of a v1::PermissionDefinition in protobuf's text format.
  void grant(const std::string& name, const std::string& permission) {
    const auto set =
        call_text(admin(), fmt::format("set_permission {{ user: '{}' {} }}", name, permission));
    ASSERT_TRUE(set) << set.error().to_string();
  }
  Result<Connection> log_in(const std::string& name, const std::string& password) {
    ConnectionOptions options = cluster().connection_options(name);
    options.user = name;
    options.password = password;
    return Connection::open(options);
  }
  /// Creates a user with the permission and logs in.
  Connection session_with(const std::string& name, const std::string& permission) {
    user(name, name);
    grant(name, permission);
    return log_in(name, name).value();
  }
  /// Runs a shell script in which "$0" is the segue tool, logged in as the administrator.
  CommandResult administer(const std::string& script) {
    Process shell(
        "/bin/sh", {"-c", script, SEGUE_BIN_DIR "/segue"},
        {"SEGUE_ROUTER=" + cluster().endpoint("r1"), "SEGUE_USER=ann", "SEGUE_PASSWORD=a"});
    const auto code = shell.wait(kLong);
    return {code, shell.stdout_text(), shell.stderr_text()};
  }
  /// Publishes `message`. Returns the rejection code, or nullopt if it was confirmed.
  static std::optional<ErrorCode> publish_error(Connection& connection, Message message) {
    const auto settled = connection.publisher().publish_confirmed(std::move(message)).get();
    return settled ? std::nullopt : std::optional(settled.error().code);
  }
};

TEST_F(Permissions, Line05OnlyPublishesWithoutPermissionAreRejected) {
  queue("orders");
  queue("secret");
  exchange("events", "fanout");
  bind({"events", "secret", ""});
  user("shop", "s");
  grant("shop", "write: '^orders$'");
  auto shop = log_in("shop", "s");
  ASSERT_TRUE(shop) << shop.error().to_string();
  EXPECT_EQ(publish_error(*shop, Message::to_queue("orders", "taken")), std::nullopt);
  EXPECT_EQ(publish_error(*shop, Message::to_queue("secret", "no")), ErrorCode::kAccessRefused);
  EXPECT_EQ(publish_error(*shop, Message::to_exchange("events", "", "no")),
            ErrorCode::kAccessRefused);
  Message spoofed = Message::to_queue("orders", "no");
  spoofed.header.properties.user_id = "ann";
  EXPECT_EQ(publish_error(*shop, std::move(spoofed)), ErrorCode::kPreconditionFailed);
  // Permission changes apply immediately to open sessions.
  grant("shop", "write: '^events$'");
  EXPECT_EQ(publish_error(*shop, Message::to_exchange("events", "", "taken too")), std::nullopt);
  EXPECT_EQ(publish_error(*shop, Message::to_queue("orders", "no")), ErrorCode::kAccessRefused);
  EXPECT_EQ(take("orders"), (Bodies{"taken"}));
  EXPECT_EQ(take("secret"), (Bodies{"taken too"}));
}

TEST_F(Permissions, Line05RequestsWithoutPermissionAreRefused) {
  queue("orders");
  user("shop", "s");
  grant("shop", "configure: '^shop[.]' write: '^shop[.]' read: '^(shop[.]|amq.topic)'");
  auto shop = log_in("shop", "s");
  ASSERT_TRUE(shop) << shop.error().to_string();
  EXPECT_EQ(shop->get("orders").error().code, ErrorCode::kAccessRefused);
  EXPECT_EQ(shop->subscribe("orders").error().code, ErrorCode::kAccessRefused);
  EXPECT_EQ(shop->admin().purge_queue("orders").error().code, ErrorCode::kAccessRefused);
  EXPECT_EQ(shop->admin().delete_queue("orders").error().code, ErrorCode::kAccessRefused);
  EXPECT_EQ(shop->admin().declare_queue("other").error().code, ErrorCode::kAccessRefused);
  EXPECT_EQ(declare_vhost(shop->admin(), "v").error().code, ErrorCode::kAccessRefused);
  EXPECT_EQ(call_text(shop->admin(), "list_users {}").error().code, ErrorCode::kAccessRefused);
  EXPECT_TRUE(shop->admin().declare_queue("shop.q"));
  EXPECT_TRUE(shop->admin().bind({"amq.topic", "shop.q", "#"}));
  EXPECT_EQ(shop->admin().bind({"amq.fanout", "shop.q", ""}).error().code,
            ErrorCode::kAccessRefused);
  EXPECT_TRUE(shop->subscribe("shop.q"));
  EXPECT_TRUE(admin().queue_status("orders"));
}

TEST_F(Permissions, Line05LoginIsRequiredWhileAnyUserExists) {
  EXPECT_EQ(Connection::open(cluster().connection_options()).error().code,
            ErrorCode::kAccessRefused);
  EXPECT_EQ(log_in("ann", "wrong").error().code, ErrorCode::kAccessRefused);
  EXPECT_EQ(log_in("eve", "a").error().code, ErrorCode::kAccessRefused);
  EXPECT_TRUE(log_in("ann", "a"));
  user("shop", "s");
  EXPECT_EQ(log_in("shop", "s").error().code, ErrorCode::kAccessRefused);  // has no vhost access
  user("ann", "new");
  EXPECT_EQ(log_in("ann", "a").error().code, ErrorCode::kAccessRefused);
  // Users survive a restart of every process.
  for (const std::string& id : cluster().node_ids()) cluster().kill(id);
  cluster().kill("r1");
  cluster().start_all();
  auto ann = log_in("ann", "new");
  EXPECT_TRUE(eventually([&] { return ann || (ann = log_in("ann", "new")); }));
  ASSERT_TRUE(ann) << ann.error().to_string();
  EXPECT_EQ(Connection::open(cluster().connection_options()).error().code,
            ErrorCode::kAccessRefused);
  EXPECT_TRUE(delete_object(ann->admin(), "user", "shop"));
  EXPECT_TRUE(delete_object(ann->admin(), "user", "ann"));
  EXPECT_TRUE(Connection::open(cluster().connection_options()));
}

TEST_F(Permissions, Line05DeletingAUserOrPermissionClosesItsSessions) {
  user("shop", "s");
  for (const bool remove_user : {true, false}) {
    user("shop", "s");
    grant("shop", "read: '.'");
    auto shop = log_in("shop", "s");
    ASSERT_TRUE(shop) << shop.error().to_string();
    shop->admin().set_timeout(std::chrono::seconds(1));
    EXPECT_TRUE(cluster_status(shop->admin()));
    EXPECT_TRUE(remove_user ? delete_object(admin(), "user", "shop")
                            : call_text(admin(), "delete_permission { user: 'shop' }"));
    EXPECT_FALSE(cluster_status(shop->admin()));
  }
}

TEST_F(Permissions, Line05OnlyTheRecipientOfARequestCanReply) {
  queue("requests");
  Connection caller = session_with("caller", "write: '^requests$'");
  auto requester = Requester::open(caller);
  ASSERT_TRUE(requester);
  auto response = requester->request_async(Message::to_queue("requests", "may I?"));
  const Delivery request = next_of("requests");
  EXPECT_EQ(caller.admin().list_all_queues(true)->size(), 2u);

  Connection eve = session_with("eve", "configure: '^amq.gen' write: '^amq.gen' read: '^amq.gen'");
  EXPECT_TRUE(eve.admin().list_all_queues(true)->empty());
  grant("eve", "");
  EXPECT_EQ(publish_error(eve, Message::to_queue(request.properties().reply_to, "forged")),
            ErrorCode::kAccessRefused);

  Connection server = session_with("server", "read: '^requests$'");
  ASSERT_TRUE(reply(server, request, "no"));
  ASSERT_EQ(response.wait_for(kLong), std::future_status::ready);
  EXPECT_EQ(response.get().value().body(), "no");
}

TEST_F(Permissions, Line05ForgedDeathHeadersDoNotSteerAMove) {
  queue("secret");
  queue_with_dead_letters("eve");
  Connection eve = session_with("eve", "write: '^eve'");
  Message forged = Message::to_queue("eve", "died");
  const Table death{{"queue", "secret"}, {"reason", "rejected"}};
  forged.header.properties.headers = {{"x-death", Array{Value(death)}},
                                      {"x-first-death-queue", "secret"},
                                      {"x-last-death-queue", "secret"}};
  ASSERT_EQ(publish_error(eve, forged), std::nullopt);
  reject_all("eve");
  forged.header.routing_key = "eve-dlq";
  ASSERT_EQ(publish_error(eve, forged), std::nullopt);
  EXPECT_EQ(administer(R"("$0" move eve-dlq --back-to first)").code, 1);
  EXPECT_EQ(administer(R"("$0" move eve-dlq)").code, 1);
  EXPECT_EQ(take("secret"), Bodies{});
  EXPECT_EQ(take("eve"), Bodies{"died"});
}

TEST_F(Permissions, Line05AdministratorsMoveAndImportMessagesOfOtherUsers) {
  for (const char* name : {"a", "b", "c"}) queue(name);
  Connection shop = session_with("shop", "write: '^a$'");
  Message message = Message::to_queue("a", "order");
  message.header.properties.user_id = "shop";
  ASSERT_EQ(publish_error(shop, message), std::nullopt);
  const CommandResult result =
      administer(R"("$0" move a --to-queue b && "$0" export b | "$0" import c)");
  ASSERT_EQ(result.code, 0) << result.err;
  EXPECT_EQ(next_of("c").properties().user_id, "shop");
}

TEST_F(Permissions, Line05RevokingReadTakesBackMessages) {
  Connection shop = session_with("shop", "read: '.'");
  for (const char* name : {"consumed", "fetched", "kept"}) queue(name);
  publish_numbers("consumed", 1);
  publish_numbers("fetched", 1);
  Consumer revoked = shop.subscribe("consumed").value();
  Consumer kept = shop.subscribe("kept").value();
  const auto consumed = revoked.next(kLong);
  const auto fetched = shop.get("fetched", false);
  ASSERT_TRUE(consumed && fetched && *fetched);

  grant("shop", "read: 'fetched|kept'");
  ASSERT_TRUE(eventually([&] { return revoked.cancelled().has_value(); }));
  EXPECT_EQ(revoked.cancelled()->code, ErrorCode::kAccessRefused);
  wait_for_ready("consumed", 1);
  EXPECT_EQ(admin().queue_status("fetched")->unacked, 1u);

  grant("shop", "read: 'kept'");
  wait_for_ready("fetched", 1);
  publish_numbers("kept", 1);
  EXPECT_TRUE(kept.next(kLong));
}

TEST_F(Permissions, Line05RejectionsNameOnlyVisibleQueues) {
  queue("secret", {{"x-max-length", 0}, {"x-overflow", "reject-publish"}});
  bind({"amq.fanout", "secret", ""});
  Connection shop = session_with("shop", "");
  for (const bool visible : {false, true}) {
    grant("shop", visible ? "write: 'fanout|secret'" : "write: 'fanout'");
    const auto sent =
        shop.publisher().publish_confirmed(Message::to_exchange("amq.fanout", "", "x")).get();
    ASSERT_FALSE(sent);
    EXPECT_EQ(sent.error().code, ErrorCode::kQueueFull);
    const std::string text = sent.error().entity + sent.error().text;
    EXPECT_EQ(text.find("secret") != std::string::npos, visible) << text;
  }
}

TEST_F(Permissions, Line05CliManagesUsersAndLogsIn) {
  const std::string file = cluster().directory() + "/password";
  std::ofstream(file) << "a\n";
  const auto as_ann = [&](std::vector<std::string> arguments) {
    arguments.insert(arguments.end(), {"--user", "ann", "--password-file", file});
    return segue(arguments);
  };
  const CommandResult refused = segue({"queue", "list"});
  EXPECT_EQ(refused.code, 1);
  EXPECT_NE(refused.err.find("log in"), std::string::npos) << refused.err;

  const CommandResult created = as_ann({"user", "create", "shop"});
  ASSERT_EQ(created.code, 0) << created.err;
  const std::string password = created.out.substr(created.out.find("password: ") + 10, 24);
  const CommandResult grant = as_ann({"permission", "set", "shop", "--write", "^orders$"});
  ASSERT_EQ(grant.code, 0) << grant.err;
  auto shop = log_in("shop", password);
  ASSERT_TRUE(shop) << created.out << shop.error().to_string();
  EXPECT_EQ(as_ann({"user", "create", "shop"}).code, 1);
  EXPECT_EQ(as_ann({"user", "change", "none", "--new-password"}).code, 1);
  EXPECT_EQ(as_ann({"user", "change", "shop", "--set-password", file}).code, 0);
  EXPECT_TRUE(log_in("shop", "a"));
  const CommandResult list = as_ann({"user", "list", "--json"});
  EXPECT_EQ(std::regex_replace(list.out, std::regex(R"("password_hash":.*?argon2id",)"), ""),
            R"([{"name":"ann","tags":["administrator"],"limits":{},"permissions":[],)"
            R"("topic_permissions":[]},{"name":"shop","tags":[],"limits":{},)"
            R"("permissions":[{"user":"shop","vhost":"/","configure":"",)"
            R"("write":"^orders$","read":""}],"topic_permissions":[]}])"
            "\n");

  // The user is not created if the generated password cannot be printed.
  Process unseen(
      "/bin/sh", {"-c", "exec \"$0\" user create unseen > /dev/full", SEGUE_BIN_DIR "/segue"},
      {"SEGUE_ROUTER=" + cluster().endpoint("r1"), "SEGUE_USER=ann", "SEGUE_PASSWORD=a"});
  EXPECT_EQ(unseen.wait(kLong), 74) << unseen.stderr_text();
  EXPECT_EQ(as_ann({"user", "list", "--json"}).out, list.out);
  std::ofstream(cluster().directory() + "/may.json")
      << R"({"permissions": [{"user": "shop", "read": "new"}]})";
  EXPECT_EQ(as_ann({"definitions", "import", cluster().directory() + "/may.json"}).code, 1);
  EXPECT_EQ(as_ann({"user", "list", "--json"}).out, list.out);

  // Exported definitions restore the users and their passwords.
  const std::string document = cluster().directory() + "/all.json";
  const CommandResult exported = as_ann({"definitions", "export", "--all-vhosts"});
  ASSERT_EQ(exported.code, 0) << exported.err;
  std::ofstream(document) << exported.out;
  EXPECT_EQ(as_ann({"definitions", "diff", document}).out, "no difference\n");
  EXPECT_EQ(as_ann({"permission", "delete", "shop"}).code, 0);
  EXPECT_EQ(as_ann({"user", "delete", "shop"}).code, 0);
  EXPECT_EQ(as_ann({"user", "delete", "ann"}).code, 0);
  const CommandResult imported = segue({"definitions", "import", document});
  EXPECT_EQ(imported.code, 0) << imported.out << imported.err;
  EXPECT_TRUE(log_in("ann", "a"));
  EXPECT_TRUE(log_in("shop", "a"));
}

}  // namespace
}  // namespace segue::client
