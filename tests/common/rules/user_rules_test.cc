#include "common/rules/user_rules.h"

#include <gtest/gtest.h>

#include "common/catalog/user_tags.h"
#include "common/crypto/password.h"
#include "common/rules/vhost_rules.h"
#include "tests/common/catalog/catalog_fixture.h"

namespace segue {
namespace {

using Right = Users::Right;

class UserRules : public testing::Test {
 protected:
  UserRules() : random_(7), rules_(random_) {}

  CatalogDecision run(const v1::CatalogOperation& operation) {
    CatalogDecision decision = rules_.decide(state_, operation);
    EXPECT_TRUE(decision.status.is_ok() || decision.changes.empty());
    apply(decision.changes);
    return decision;
  }
  void apply(const std::vector<v1::CatalogChange>& changes) {
    v1::CatalogEntry entry;
    entry.set_index(state_.index().value + 1);
    for (const v1::CatalogChange& change : changes) *entry.add_changes() = change;
    state_.apply(entry);
  }
  bool may(std::string_view user, std::string_view vhost, Users::Right right,
           std::string_view name) const {
    std::int64_t work = 0;
    return state_.users().match(user, vhost, right, name, work) == Pattern::Match::kYes;
  }
  Code set_user(const std::string& name, const std::string& password,
                std::optional<bool> administrator = std::nullopt) {
    v1::CatalogOperation operation;
    operation.mutable_set_user()->set_name(name);
    if (!password.empty()) operation.mutable_set_user()->set_password_hash(hash_password(password));
    if (administrator) operation.mutable_set_user()->set_administrator(*administrator);
    return run(operation).status.code();
  }
  CatalogDecision set_tags(const std::string& name, const std::vector<std::string>& tags) {
    v1::CatalogOperation operation;
    operation.mutable_set_user()->set_name(name);
    operation.mutable_set_user()->mutable_tags()->mutable_tags()->Assign(tags.begin(), tags.end());
    return run(operation);
  }
  std::vector<std::string> stored_tags(const std::string& name) const {
    return {users().find(name)->tags().begin(), users().find(name)->tags().end()};
  }
  Code delete_user(const std::string& name) {
    v1::CatalogOperation operation;
    operation.set_delete_user(name);
    return run(operation).status.code();
  }
  CatalogDecision set_permission(const std::string& user, const std::string& configure,
                                 const std::string& write, const std::string& read,
                                 const std::string& vhost = "/") {
    v1::CatalogOperation operation;
    v1::PermissionDefinition& permission = *operation.mutable_set_permission();
    permission.set_vhost(vhost);
    permission.set_user(user);
    permission.set_configure(configure);
    permission.set_write(write);
    permission.set_read(read);
    return run(operation);
  }
  const Users& users() const { return state_.users(); }

  SeededRandom random_;
  CatalogRules rules_;
  CatalogState state_;
};

TEST_F(UserRules, RequiresAnAdministratorWhileUsersExist) {
  EXPECT_EQ(set_user("bob", "b"), Code::kPreconditionFailed);
  EXPECT_EQ(set_user("ann", "a", true), Code::kOk);
  EXPECT_EQ(set_user("bob", "b"), Code::kOk);
  EXPECT_EQ(set_user("ann", "", false), Code::kPreconditionFailed);
  EXPECT_EQ(delete_user("ann"), Code::kPreconditionFailed);
  EXPECT_EQ(set_user("bob", "", true), Code::kOk);
  EXPECT_EQ(set_user("ann", "", false), Code::kOk);
  EXPECT_EQ(delete_user("ann"), Code::kOk);
  EXPECT_EQ(delete_user("ann"), Code::kOk);
  EXPECT_EQ(delete_user("bob"), Code::kOk);
  EXPECT_EQ(users().count(), 0u);
}

TEST_F(UserRules, TagsKeepTheirOrderAndFollowTheAdministratorField) {
  using Tags = std::vector<std::string>;
  set_user("ann", "a", true);
  set_user("bob", "b", true);
  const Tags tags{"z", "administrator", "a"};
  EXPECT_TRUE(set_tags("bob", tags).updated);
  EXPECT_TRUE(set_tags("bob", tags).changes.empty());
  set_user("bob", "another");
  EXPECT_EQ(stored_tags("bob"), tags);
  set_user("bob", "", false);
  EXPECT_EQ(stored_tags("bob"), (Tags{"z", "a"}));
  EXPECT_TRUE(set_tags("bob", tags).changes.empty());
  EXPECT_FALSE(users().is_administrator("bob"));
  set_user("bob", "", true);
  EXPECT_EQ(stored_tags("bob"), (Tags{"administrator", "z", "a"}));
  set_tags("bob", {});
  EXPECT_EQ(stored_tags("bob"), Tags{"administrator"});
}

TEST_F(UserRules, LimitsTags) {
  set_user("ann", "a", true);
  std::vector<std::string> tags(kMaxUserTags, std::string(kMaxUserTagBytes, 't'));
  EXPECT_EQ(set_tags("ann", tags).status.code(), Code::kOk);
  tags.emplace_back("t");
  EXPECT_EQ(set_tags("ann", tags).status.code(), Code::kPreconditionFailed);
  EXPECT_EQ(set_tags("ann", {tags[0] + "t"}).status.code(), Code::kPreconditionFailed);
  EXPECT_EQ(set_tags("ann", {""}).status.code(), Code::kPreconditionFailed);
}

TEST_F(UserRules, UpdatePreservesUnspecifiedFields) {
  set_user("ann", "first", true);
  EXPECT_EQ(set_user("ann", "second"), Code::kOk);
  EXPECT_TRUE(users().is_administrator("ann"));
  EXPECT_TRUE(verify_password("second", users().find("ann")->password_hash()));
  const std::string hash = users().find("ann")->password_hash();
  EXPECT_EQ(set_user("ann", "", true), Code::kOk);
  EXPECT_EQ(users().find("ann")->password_hash(), hash);
  EXPECT_EQ(set_user("new", "", true), Code::kPreconditionFailed);
  EXPECT_EQ(set_user("", "p", true), Code::kPreconditionFailed);
  v1::CatalogOperation odd;
  odd.mutable_set_user()->set_name("ann");
  odd.mutable_set_user()->set_password_hash("plain");
  EXPECT_EQ(run(odd).status.code(), Code::kPreconditionFailed);
}

TEST_F(UserRules, PatternsControlAccess) {
  set_user("ann", "a", true);
  set_user("bob", "b");
  EXPECT_FALSE(users().may_enter("bob", "/"));
  EXPECT_TRUE(set_permission("bob", "", "^orders$", ".").created);
  EXPECT_TRUE(users().may_enter("bob", "/"));
  EXPECT_FALSE(users().may_enter("bob", "other"));
  EXPECT_FALSE(users().may_enter("nobody", "/"));
  EXPECT_FALSE(may("bob", "/", Right::kConfigure, "orders"));
  EXPECT_FALSE(may("bob", "/", Right::kConfigure, ""));
  EXPECT_TRUE(may("bob", "/", Right::kWrite, "orders"));
  EXPECT_FALSE(may("bob", "/", Right::kWrite, "orders2"));
  EXPECT_TRUE(may("bob", "/", Right::kRead, "anything"));
  EXPECT_FALSE(may("bob", "other", Right::kRead, "anything"));
  EXPECT_TRUE(may("ann", "other", Right::kConfigure, "anything"));
  EXPECT_TRUE(set_permission("bob", "", "^orders$", ".").changes.empty());
  EXPECT_TRUE(set_permission("bob", ".", "", "").updated);
  EXPECT_FALSE(may("bob", "/", Right::kRead, "anything"));
}

TEST_F(UserRules, PermissionsNeedAUserAVirtualHostAndPatterns) {
  set_user("ann", "a", true);
  EXPECT_EQ(set_permission("bob", "", "", ".").status.code(), Code::kNotFound);
  EXPECT_EQ(set_permission("ann", "", "", ".", "none").status.code(), Code::kNotFound);
  const Status wrong = set_permission("ann", "", "(", ".").status;
  EXPECT_EQ(wrong.code(), Code::kPreconditionFailed);
  EXPECT_NE(wrong.message().find("the write pattern '('"), std::string::npos) << wrong.message();
}

TEST_F(UserRules, PermissionsAreDeletedWithTheirUserOrVirtualHost) {
  v1::CatalogOperation vhost;
  vhost.mutable_declare_vhost()->mutable_vhost()->set_name("shop");
  run(vhost);
  set_user("ann", "a", true);
  set_user("bob", "b");
  set_permission("bob", ".", ".", ".");
  set_permission("bob", ".", ".", ".", "shop");
  v1::CatalogOperation deletion;
  deletion.set_delete_vhost("shop");
  run(deletion);
  EXPECT_EQ(set_permission("ann", ".", ".", ".", "shop").status.code(), Code::kNotFound);
  for (Step step = Step::kRetryLater; step != Step::kDone;) {
    std::vector<v1::CatalogChange> changes;
    step = deletion_step(state_, "shop", 100, changes);
    apply(changes);
  }
  run(vhost);
  EXPECT_FALSE(users().may_enter("bob", "shop"));
  EXPECT_TRUE(users().may_enter("bob", "/"));
  delete_user("bob");
  set_user("bob", "b");
  EXPECT_FALSE(users().may_enter("bob", "/"));
}

TEST_F(UserRules, SnapshotIncludesUsersAndPermissions) {
  set_user("ann", "a", true);
  set_permission("ann", "c", "w", "r");
  CatalogState copy;
  copy.reset(state_.snapshot(1), state_.index());
  EXPECT_EQ(copy.users().find("ann")->password_hash(), users().find("ann")->password_hash());
  EXPECT_TRUE(copy.users().is_administrator("ann"));
  EXPECT_EQ(copy.users().find_permission("/", "ann")->write(), "w");
  copy.reset({}, {});
  EXPECT_EQ(copy.users().count(), 0u);
}

}  // namespace
}  // namespace segue
