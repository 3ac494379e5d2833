#include "router/login/authenticator.h"

#include <gtest/gtest.h>

#include <chrono>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <utility>

#include "common/crypto/password.h"
#include "tests/fakes/capture_logger.h"
#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

/// Runs background work only when the test calls finish().
class AuthenticatorTest : public testing::Test {
 protected:
  AuthenticatorTest() {
    static const std::string hash = hash_password("right");
    set_user("ann", hash);
    set_user("bob", hash);
  }
  void set_user(const std::string& name, const std::string& hash) {
    google::protobuf::RepeatedPtrField<v1::CatalogEntry> entries;
    entries.Add()->set_index(catalog_.index().value + 1);
    v1::UserDefinition& user = *entries[0].add_changes()->mutable_user_set();
    user.set_name(name);
    user.set_password_hash(hash);
    catalog_.apply(entries);
  }
  SessionId attempt(const std::string& user, const std::string& password,
                    const std::string& address = "10.0.0.1") {
    const SessionId id(++attempts_);
    authenticator_.log_in(id, {user, password, address},
                          [this, id](const Result<std::string>& result) {
                            results_[id] = result ? Status() : result.status();
                          });
    return id;
  }
  void finish() {
    ASSERT_FALSE(work_.empty());
    const auto [work, done] = work_.front();
    work_.pop_front();
    run_inline(work, done);
  }
  void advance_ms(int count) {
    time_.now += std::chrono::milliseconds(count);
    authenticator_.on_tick();
  }
  bool accepted(SessionId id) const { return results_.contains(id) && results_.at(id).is_ok(); }

  LoopTime time_{};
  SeededRandom random_{1};
  CaptureLogger log_;
  CatalogView catalog_{time_};
  NodeTable nodes_;
  ShardLeaders leaders_{catalog_.state(), nodes_};
  CatalogLeaderTracker tracker_{catalog_.state(), nodes_, leaders_};
  CatalogRequests leader_{nodes_, tracker_, catalog_.state(), random_, {}, {}, time_};
  std::deque<std::pair<Task, Task>> work_;
  RunInBackground background_ = [this](Task work, Task done) {
    work_.emplace_back(std::move(work), std::move(done));
  };
  AuditLog audit_{catalog_, time_, log_.logger()};
  Authenticator authenticator_{{.max_hashes = 2}, catalog_, leader_, background_, time_, audit_};
  std::uint64_t attempts_ = 0;
  std::map<SessionId, Status> results_;
};

TEST_F(AuthenticatorTest, RepeatedLoginsNeedOneHash) {
  const SessionId first = attempt("ann", "right");
  const SessionId second = attempt("ann", "right", "10.0.0.2");
  EXPECT_TRUE(results_.empty());
  finish();
  EXPECT_TRUE(accepted(first) && accepted(second));
  EXPECT_TRUE(accepted(attempt("ann", "right", "10.0.0.3")));
}

TEST_F(AuthenticatorTest, RefusesMissingCredentials) {
  EXPECT_EQ(results_.at(attempt("", "")).code(), Code::kAccessRefused);
  EXPECT_EQ(results_.at(attempt("ann", "")).code(), Code::kAccessRefused);
}

TEST_F(AuthenticatorTest, AnUnknownUserIsTreatedLikeAWrongPassword) {
  const SessionId unknown = attempt("eve", "wrong");
  finish();
  set_user("eve", hash_password("right"));
  const SessionId known = attempt("eve", "wrong");
  EXPECT_TRUE(work_.empty());
  advance_ms(100);
  finish();
  EXPECT_EQ(results_.at(unknown).code(), Code::kAccessRefused);
  EXPECT_EQ(results_.at(unknown).to_string(), results_.at(known).to_string());
}

TEST_F(AuthenticatorTest, NeitherTheCacheNorDisconnectingAvoidsTheThrottle) {
  attempt("ann", "right");
  finish();
  attempt("eve", "wrong", "10.0.0.2");  // ends parallel hashing
  finish();
  authenticator_.cancel(attempt("ann", "wrong"));
  const SessionId lucky = attempt("ann", "right");
  finish();
  EXPECT_TRUE(log_.contains("audit_login_failed user=ann address=10.0.0.1"));
  advance_ms(99);
  EXPECT_FALSE(accepted(lucky));
  advance_ms(1);
  EXPECT_TRUE(accepted(lucky));
}

TEST_F(AuthenticatorTest, GuessingLocksNobodyOut) {
  for (int i = 0; i < 100; ++i) attempt("ann", "wrong", "2001:db8::" + std::to_string(i));
  const SessionId victim = attempt("ann", "right");
  const SessionId neighbour = attempt("bob", "right", "2001:db8::1");
  finish();
  finish();
  EXPECT_TRUE(accepted(victim));
  advance_ms(100);
  finish();
  EXPECT_TRUE(accepted(neighbour));
  // Returning clients do not even wait for the guess that is being verified.
  EXPECT_FALSE(work_.empty());
  EXPECT_TRUE(accepted(attempt("ann", "right")));
  EXPECT_TRUE(accepted(attempt("bob", "right", "2001:db8::1")));
}

TEST_F(AuthenticatorTest, ALoginWaitsOneTurnForEachGuesserAtItsAddress) {
  constexpr int kGuessers = 6;
  int guesses = 0;
  // Like a client that reconnects after each refusal.
  std::function<void(bool)> guess = [&](bool same_user) {
    const std::string number = std::to_string(++guesses);
    authenticator_.log_in(SessionId(++attempts_), {same_user ? "ann" : number, number, "10.0.0.1"},
                          [&, same_user](const Result<std::string>&) { guess(same_user); });
  };
  for (int i = 0; i < kGuessers; ++i) guess(i % 2 == 0);
  const SessionId honest = attempt("ann", "right");
  for (int turn = 0; turn <= kGuessers + 1 && !accepted(honest); ++turn) {
    ASSERT_EQ(work_.size(), 1u);
    finish();
    if (accepted(honest)) break;
    advance_ms(99);
    ASSERT_TRUE(work_.empty());
    advance_ms(901);
  }
  EXPECT_TRUE(accepted(honest));
}

TEST_F(AuthenticatorTest, ARetriedOldPasswordDelaysNobody) {
  for (int i = 0; i < 50; ++i) attempt("ann", "old");
  const SessionId honest = attempt("ann", "right");
  finish();
  advance_ms(100);
  finish();
  EXPECT_TRUE(accepted(honest));
  EXPECT_EQ(authenticator_.failures(), 50u);
  EXPECT_EQ(results_.size(), 2u);
  advance_ms(3000);
  EXPECT_EQ(results_.at(SessionId(50)).to_string(), results_.at(SessionId(1)).to_string());
}

TEST_F(AuthenticatorTest, AnAbandonedGuessAtTheCacheCounts) {
  attempt("ann", "right");
  finish();
  attempt("eve", "guess");
  finish();
  authenticator_.cancel(attempt("ann", "guess"));
  authenticator_.cancel(attempt("ann", "not tested"));
  EXPECT_EQ(authenticator_.failures(), 2u);
  const SessionId lucky = attempt("ann", "right");
  advance_ms(299);
  EXPECT_FALSE(accepted(lucky));
  advance_ms(1);
  EXPECT_TRUE(accepted(lucky));
  EXPECT_EQ(authenticator_.waiting_count(), 0u);
}

TEST_F(AuthenticatorTest, OnlyCorrectPasswordsAreHashedInParallel) {
  attempt("ann", "right");
  for (int i = 1; i <= 5; ++i) attempt("bob", "wrong", "10.0.1." + std::to_string(i));
  EXPECT_EQ(work_.size(), 1u);
  finish();
  EXPECT_EQ(work_.size(), 2u);
  finish();
  finish();
  EXPECT_EQ(work_.size(), 1u);
}

TEST_F(AuthenticatorTest, AddressesTakeTurns) {
  attempt("eve", "wrong", "10.0.0.9");
  for (const char* user : {"ann", "eve", "bob"}) attempt(user, "right");
  const SessionId other = attempt("ann", "right", "10.0.0.2");
  finish();
  finish();
  EXPECT_TRUE(accepted(other));
}

TEST_F(AuthenticatorTest, ALoginThatWaitsTooLongCanBeRetried) {
  const SessionId id = attempt("ann", "right");
  advance_ms(60'000);
  finish();
  EXPECT_EQ(results_.at(id).code(), Code::kCatalogUnavailable);
  EXPECT_TRUE(accepted(attempt("ann", "right")));
}

TEST_F(AuthenticatorTest, APasswordChangeInvalidatesARunningVerification) {
  const SessionId id = attempt("ann", "right");
  set_user("ann", hash_password("new"));
  finish();
  finish();
  EXPECT_EQ(results_.at(id).code(), Code::kAccessRefused);
}

}  // namespace
}  // namespace segue::router
