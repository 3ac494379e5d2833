// Tests required logins, the first administrator and the audit log with real processes.

#include <gtest/gtest.h>

#include <chrono>
#include <fstream>
#include <string>
#include <vector>

#include "tests/fakes/admin_requests.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

class RequiredLogin : public testing::Test {
 protected:
  void start(const std::vector<std::string>& environment) {
    cluster_.start("n1", environment);
    cluster_.start("r1");
  }
  client::Result<client::Connection> log_in(const std::string& user, const std::string& password) {
    client::ConnectionOptions options = cluster_.connection_options();
    options.user = user;
    options.password = password;
    return client::Connection::open(options);
  }
  bool logged(const std::string& text) { return cluster_.process("r1").wait_for_stderr(text); }

  TestCluster cluster_{{.nodes = 1, .yaml = "security: {require_login: true}\n"}};
};

TEST_F(RequiredLogin, ACatalogWithoutUsersAdmitsNobody) {
  start({});
  const auto anonymous = log_in("", "");
  ASSERT_FALSE(anonymous);
  EXPECT_EQ(anonymous.error().code, client::ErrorCode::kAccessRefused);
  EXPECT_NE(anonymous.error().to_string().find("SEGUE_ADMIN_PASSWORD_FILE"), std::string::npos);
}

TEST_F(RequiredLogin, TheFirstAdministratorIsCreatedOnlyWithoutUsers) {
  const std::string file = cluster_.directory() + "/secret";
  cluster_.launch("n1", {"SEGUE_ADMIN_PASSWORD_FILE=" + file});
  EXPECT_EQ(cluster_.process("n1").wait(kLong), 78);
  std::ofstream(file) << "first\n";
  start({"SEGUE_ADMIN_PASSWORD_FILE=" + file});
  ASSERT_TRUE(log_in("admin", "first")) << cluster_.logs();
  cluster_.kill("r1");
  cluster_.kill("n1");
  start({"SEGUE_ADMIN_USER=other", "SEGUE_ADMIN_PASSWORD=second"});
  EXPECT_FALSE(log_in("other", "second"));
  EXPECT_TRUE(delete_object(log_in("admin", "first").value().admin(), "user", "admin"));
  EXPECT_FALSE(log_in("", ""));
}

TEST_F(RequiredLogin, UpgradesARabbitMqHashAtTheFirstLogin) {
  start({"SEGUE_ADMIN_PASSWORD=first"});
  client::Connection root = log_in("admin", "first").value();
  ASSERT_TRUE(call_text(root.admin(),
                        "set_user { name: 'rabbit' administrator: true password_hash: "
                        "'kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR' }"));
  EXPECT_FALSE(log_in("rabbit", "wrong"));
  EXPECT_TRUE(log_in("rabbit", "test12"));
  EXPECT_TRUE(eventually([&] {
    const v1::Reply listed = call_text(root.admin(), "list_users {}").value();
    return listed.list_users_ok().users(1).definition().password_hash().starts_with("$argon2id$");
  }));
  EXPECT_TRUE(log_in("rabbit", "test12"));
}

TEST_F(RequiredLogin, PausesAfterEachWrongPassword) {
  start({"SEGUE_ADMIN_PASSWORD=first"});
  ASSERT_TRUE(log_in("admin", "first"));
  const auto began = std::chrono::steady_clock::now();
  for (int i = 0; i < 8; ++i) EXPECT_FALSE(log_in("admin", "guess"));
  EXPECT_TRUE(log_in("admin", "first"));
  EXPECT_GE(std::chrono::steady_clock::now() - began, std::chrono::milliseconds(800));
}

TEST_F(RequiredLogin, AuditsEveryLoginAndChangeWithoutSecrets) {
  start({"SEGUE_ADMIN_PASSWORD=hidden-1"});
  client::Connection root = log_in("admin", "hidden-1").value();
  EXPECT_FALSE(log_in("eve", "hidden-2"));
  EXPECT_FALSE(log_in("eve\nforged line", "hidden-2"));
  ASSERT_TRUE(set_user(root.admin(), "shop", "hidden-3"));
  for (int i = 0; i < 30; ++i)
    ASSERT_TRUE(delete_object(root.admin(), "user", "u" + std::to_string(i)));
  EXPECT_TRUE(logged("audit_login user=admin address=local"));
  EXPECT_TRUE(logged("audit_login_failed user=eve address=local"));
  EXPECT_TRUE(logged("audit_change user=admin address=local vhost=/ action=set_user"));
  EXPECT_TRUE(logged("action=delete_user object=u29 result=OK")) << cluster_.logs();
  for (const char* text : {"hidden-", "argon2", "\nforged"}) {
    EXPECT_EQ(cluster_.process("r1").stderr_text().find(text), std::string::npos);
  }
}

}  // namespace
}  // namespace segue
