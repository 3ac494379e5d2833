// The frames of a claim, and orders of events that only a fake router can arrange.

#include <fmt/format.h>

#include <atomic>
#include <future>
#include <stop_token>

#include "tests/client/client_fixture.h"

namespace segue::client {
namespace {

using namespace std::chrono_literals;

class Claiming : public ClientTest {
 protected:
  using Lines = std::vector<std::string>;

  Claiming() {
    one_.edit([this](FakeRouter::Behaviour& router) {
      router.on_request = [this](const v1::Request& request, v1::Reply& reply, std::string&) {
        if (request.has_queue_declare()) reply.mutable_queue_declare_ok()->set_name("temporary");
        if (!request.has_consume()) return;
        if (const std::uint32_t code = refusal_) return reply.mutable_error()->set_code(code);
        reply.mutable_consume_ok()->set_claim_grace_ms(grace_ms_);
      };
    });
  }
  static ConnectionOptions one_router() {
    ConnectionOptions settings = options();
    settings.routers = {"one"};
    return settings;
  }

  std::vector<v1::Request> consumes() const {
    std::vector<v1::Request> requests = one_.requests();
    std::erase_if(requests, [](const v1::Request& request) { return !request.has_consume(); });
    return requests;
  }
  v1::Consume consume() const { return consumes().back().consume(); }
  /// Formats tickets like "7:101+2 8:5+1".
  static std::string text(const google::protobuf::RepeatedPtrField<v1::Tickets>& list) {
    Lines parts;
    for (const v1::Tickets& run : list)
      parts.push_back(fmt::format("{}:{}+{}", run.source(), run.first(), run.count()));
    return fmt::format("{}", fmt::join(parts, " "));
  }
  std::string running() const { return text(consume().claim().running()); }
  std::string acked() const { return text(consume().claim().acked()); }

  /// Delivers `count` messages, whose tickets are their tags plus 100.
  void deliver(std::uint64_t first_tag, std::size_t count, std::uint64_t source = 7,
               std::uint64_t key = 0) {
    v1::RouterFrame frame;
    v1::Deliver& deliver = *frame.mutable_deliver();
    deliver.set_consumer(consume().consumer());
    deliver.set_first_tag(first_tag);
    deliver.set_source(source);
    deliver.set_first_ticket(100 + first_tag);
    std::string bodies;
    FakeRouter::fill(Lines(count, "x"), deliver.mutable_batch(), bodies);
    deliver.mutable_batch()->mutable_keys()->Resize(static_cast<int>(count), key);
    one_.send(std::move(frame), bodies);
  }
  /// Subscribes, receives `delivered` messages and takes the first `count`.
  Deliveries take(std::size_t count, std::size_t delivered = 0) {
    consumer_.emplace(connection_.subscribe("q", {.prefetch = 0}).value());
    deliver(1, std::max(count, delivered));
    return consumer_->next_batch(count, kLong).value();
  }
  void revoke(std::uint64_t tag, v1::RevokeReason reason) {
    v1::RouterFrame frame;
    frame.mutable_revoked()->set_consumer(consume().consumer());
    frame.mutable_revoked()->set_reason(reason);
    write_ranges(std::vector<NumberRange>{{tag, tag}}, frame.mutable_revoked()->mutable_tags());
    one_.send(std::move(frame));
    round_trip();
  }
  void round_trip() { EXPECT_TRUE(connection_.admin().queue_status("q")); }

  /// Ends the session, and accepts no other until come_back().
  void go_down() {
    one_.edit([](auto& router) { router.answer_hello = false; });
    one_.close(320, "down");
    ASSERT_TRUE(eventually([&] { return connection_.state() == ConnectionState::kConnecting; }));
  }
  /// Accepts a session, and waits for its Consume. Unless `answers` is set, answer() must follow.
  void come_back(bool answers = true) {
    const std::size_t before = consumes().size();
    one_.edit([&](auto& router) {
      router.answer_hello = true;
      router.answer_requests = answers;
    });
    ASSERT_TRUE(eventually([&] { return consumes().size() > before; }));
    if (answers) round_trip();
    one_.edit([](auto& router) { router.answer_requests = true; });
  }
  void answer() {
    v1::RouterFrame frame;
    frame.mutable_reply()->set_request_id(consumes().back().request_id());
    frame.mutable_reply()->mutable_consume_ok()->set_claim_grace_ms(grace_ms_);
    one_.send(std::move(frame));
    round_trip();
  }
  void lose_router() {
    go_down();
    come_back();
  }
  void ask_to_move() {
    v1::RouterFrame frame;
    frame.mutable_reconnect()->set_timeout_ms(600'000);
    frame.mutable_reconnect()->add_consumers(1);
    one_.send(std::move(frame));
  }
  /// Returns the tags settled since the previous call, formatted like "1 RELEASE revoked".
  Lines settled() {
    round_trip();
    const std::vector<v1::Settle> frames = one_.settles();
    Lines lines;
    for (; seen_settles_ < frames.size(); ++seen_settles_) {
      for (const v1::SettledTags& part : frames[seen_settles_].settled()) {
        for (std::uint64_t tag = part.tags().first(); tag <= part.tags().last(); ++tag) {
          lines.push_back(fmt::format("{} {}{}", tag, v1::Outcome_Name(part.outcome()).substr(8),
                                      part.was_revoked() ? " revoked" : ""));
        }
      }
    }
    std::ranges::sort(lines);
    return lines;
  }

  std::atomic<std::uint32_t> grace_ms_{600'000};
  std::atomic<std::uint32_t> refusal_{0};
  std::size_t seen_settles_ = 0;
  Connection connection_ = open(one_router());
  std::optional<Consumer> consumer_;
};

TEST_F(Claiming, EachAcknowledgingConsumerHasASecretOfItsOwn) {
  const auto first = connection_.subscribe("q");
  const auto second = connection_.subscribe("q");
  const auto no_ack = connection_.subscribe("q", {.no_ack = true});
  lose_router();
  const auto claim = [&](std::size_t index) { return consumes().at(index).consume().claim(); };
  EXPECT_EQ(claim(0).secret().size(), 16u);
  EXPECT_NE(claim(0).secret(), claim(1).secret());
  EXPECT_EQ(claim(3).secret(), claim(0).secret());
  EXPECT_GT(claim(3).attempt(), claim(0).attempt());
  EXPECT_FALSE(consume().has_claim());
}

TEST_F(Claiming, NamesTheTakenDeliveriesAndTheRecentAcks) {
  const Deliveries taken = take(5, 7);
  taken[0].ack();
  taken[2].reject();
  EXPECT_EQ(settled(), (Lines{"1 ACK", "3 REJECT"}));
  const std::stop_token token = taken[1].stop_token();
  lose_router();
  EXPECT_EQ(running(), "7:102+1 7:104+2");
  EXPECT_EQ(acked(), "7:101+1");
  EXPECT_EQ(consumer_->buffered(), 0u);
  EXPECT_FALSE(taken[1].session_ended() || taken[1].revoked() || token.stop_requested());

  deliver(4, 1, 8);
  consumer_->next(kLong)->requeue();
  taken[3].ack();
  EXPECT_EQ(settled(), (Lines{"2 ACK", "4 REQUEUE"}));
  revoke(1, v1::REVOKE_REASON_TIMED_OUT);
  EXPECT_EQ(taken[1].revoked(), RevokeReason::kTimedOut);
  EXPECT_TRUE(token.stop_requested());
}

TEST_F(Claiming, KeepsTicketsThroughSeveralSessions) {
  const Deliveries taken = take(2);
  taken[0].ack();
  EXPECT_EQ(settled(), Lines{"1 ACK"});
  lose_router();
  deliver(2, 1, 8);
  const Delivery newer = consumer_->next(kLong).value();
  go_down();
  come_back(/*answers=*/false);
  lose_router();
  EXPECT_EQ(running(), "7:102+1 8:102+1");
  EXPECT_EQ(acked(), "7:101+1");
  EXPECT_EQ(consume().claim().attempt(), 4u);
  newer.ack();
  taken[1].ack();
  EXPECT_EQ(settled(), (Lines{"1 ACK", "2 ACK"}));
}

TEST_F(Claiming, SettlementsWaitForTheAnswer) {
  const Deliveries taken = take(4);
  go_down();
  taken[0].extend();
  taken[1].ack();
  std::future<Status> confirmed = taken[2].ack_confirmed();
  come_back(/*answers=*/false);
  taken[3].requeue();
  EXPECT_EQ(running(), "7:101+4");
  EXPECT_EQ(settled(), Lines{});
  EXPECT_EQ(confirmed.wait_for(0s), std::future_status::timeout);
  answer();
  EXPECT_TRUE(await(confirmed));
  EXPECT_EQ(settled(), (Lines{"1 EXTEND", "2 ACK", "3 ACK", "4 REQUEUE"}));
}

TEST_F(Claiming, RepeatsAnAckWhoseConfirmationIsLost) {
  one_.edit([](auto& router) { router.answer_settles = false; });
  std::future<Status> confirmed = take(1).ack_confirmed();
  EXPECT_EQ(settled(), Lines{"1 ACK"});
  lose_router();
  EXPECT_EQ(await(confirmed).error().code, ErrorCode::kDisconnected);
  EXPECT_EQ(running(), "");
  EXPECT_EQ(acked(), "7:101+1");
}

TEST_F(Claiming, AFailedClaimEndsOnlyItsDelivery) {
  const Deliveries taken = take(2);
  const std::stop_token token = taken[0].stop_token();
  lose_router();
  revoke(1, v1::REVOKE_REASON_CLAIM_FAILED);
  EXPECT_TRUE(taken[0].session_ended());
  EXPECT_EQ(taken[0].revoked(), RevokeReason::kSessionEnded);
  EXPECT_TRUE(eventually([&] { return token.stop_requested(); }));
  EXPECT_EQ(settled(), Lines{"1 RELEASE revoked"});
  taken[0].ack();
  EXPECT_EQ(await(taken[0].ack_confirmed()).error().code, ErrorCode::kDisconnected);
  EXPECT_EQ(settled(), Lines{});
  lose_router();
  EXPECT_EQ(running(), "7:102+1");
  EXPECT_FALSE(taken[1].session_ended());
}

TEST_F(Claiming, NamesACancelledJobButNoOtherRevokedOne) {
  const Deliveries taken = take(3);
  revoke(1, v1::REVOKE_REASON_TIMED_OUT);
  revoke(2, v1::REVOKE_REASON_CANCELLED);
  revoke(3, v1::REVOKE_REASON_TIMED_OUT);
  taken[2].ack();
  EXPECT_EQ(settled(), Lines{"3 ACK revoked"});
  lose_router();
  EXPECT_EQ(running(), "7:102+1");
  EXPECT_EQ(acked(), "");
  EXPECT_TRUE(taken[0].session_ended());
  EXPECT_EQ(taken[1].revoked(), RevokeReason::kCancelled);
  taken.release();
  EXPECT_EQ(settled(), Lines{"1 RELEASE revoked"});
}

TEST_F(Claiming, AnIgnoredClaimLeavesItsTagsToNewDeliveries) {
  const Deliveries taken = take(2);
  go_down();
  taken[0].ack();
  grace_ms_ = 0;
  come_back();
  EXPECT_TRUE(taken[1].session_ended());
  deliver(1, 1);
  const Delivery fresh = consumer_->next(kLong).value();
  taken[1].ack();
  fresh.reject();
  EXPECT_EQ(settled(), Lines{"1 REJECT"});
}

TEST_F(Claiming, IsRepeatedAfterATemporaryErrorAndEndsWithARefusal) {
  const Deliveries taken = take(1);
  refusal_ = static_cast<std::uint32_t>(ErrorCode::kShardUnavailable);
  lose_router();
  ASSERT_TRUE(eventually([&] { return consume().claim().attempt() >= 3; }));
  EXPECT_EQ(running(), "7:101+1");
  EXPECT_FALSE(taken[0].session_ended());
  refusal_ = static_cast<std::uint32_t>(ErrorCode::kNotFound);
  EXPECT_EQ(consumer_->next(kLong).error().code, ErrorCode::kNotFound);
  EXPECT_TRUE(taken[0].session_ended());
}

TEST_F(Claiming, NamesNothingAfterTheGracePeriod) {
  grace_ms_ = 50;
  const Deliveries taken = take(2);
  const std::stop_token token = taken[0].stop_token();
  go_down();
  EXPECT_EQ(await(taken[1].ack_confirmed()).error().code, ErrorCode::kDisconnected);
  EXPECT_TRUE(eventually([&] { return token.stop_requested(); }));
  come_back();
  EXPECT_EQ(consume().claim().attempt(), 2u);
  EXPECT_EQ(running(), "");
  taken.ack();
  EXPECT_EQ(settled(), Lines{});
}

TEST_F(Claiming, ReleasesWhatALateAnswerGivesBack) {
  grace_ms_ = 2'000;
  const Deliveries taken = take(1);
  go_down();
  come_back(/*answers=*/false);
  ASSERT_EQ(running(), "7:101+1");
  ASSERT_TRUE(eventually([&] { return taken[0].session_ended(); }));
  answer();
  taken.ack();
  EXPECT_TRUE(taken[0].session_ended());
  EXPECT_EQ(settled(), Lines{"1 RELEASE revoked"});
}

TEST_F(Claiming, ClosingTheConnectionEndsAPendingClaim) {
  const Deliveries taken = take(2);
  go_down();
  std::future<Status> confirmed = taken[1].ack_confirmed();
  EXPECT_FALSE(taken[0].session_ended());
  EXPECT_TRUE(connection_.close(0ms));
  EXPECT_TRUE(taken[0].session_ended());
  EXPECT_EQ(await(confirmed).error().code, ErrorCode::kDisconnected);
}

TEST_F(Claiming, ClosingTheConnectionWaitsForTheClaimOfAnAck) {
  const Deliveries taken = take(1);
  go_down();
  taken.ack();
  auto closed = std::async(std::launch::async, [&] { return connection_.close(kLong); });
  EXPECT_EQ(closed.wait_for(50ms), std::future_status::timeout);
  one_.edit([](auto& router) { router.answer_hello = true; });
  EXPECT_TRUE(await(closed));
  EXPECT_EQ(one_.settles().at(0).settled(0).outcome(), v1::OUTCOME_ACK);
}

TEST_F(Claiming, AClosedConsumerClaimsPausedAndCancelsAgain) {
  const Deliveries taken = take(1);
  const auto is_cancelled = [&] {
    return std::ranges::any_of(one_.requests(), [&](const v1::Request& request) {
      return request.request_id() > consumes().back().request_id() &&
             request.cancel().consumer() == consume().consumer();
    });
  };
  go_down();
  consumer_->close();
  for (int i = 0; i < 2; ++i) {
    if (i > 0) go_down();
    come_back();
    EXPECT_TRUE(consume().paused());
    EXPECT_EQ(running(), "7:101+1");
    ASSERT_TRUE(eventually(is_cancelled));
    round_trip();
  }
  EXPECT_TRUE(await(taken.ack_confirmed()));
  EXPECT_EQ(one_.settles().back().consumer(), consume().consumer());
}

TEST_F(Claiming, RemembersAHeldDeliveryAmongManySettledOnesAndBoundsItsAcks) {
  const Deliveries held = take(1);
  for (std::uint64_t tag = 2; tag <= 2'200; ++tag) {
    deliver(tag, 1, 7 + tag % 2);
    consumer_->next(kLong)->ack();
  }
  round_trip();
  lose_router();
  EXPECT_EQ(running(), "7:101+1");
  EXPECT_LE(consume().claim().acked_size(), 2'048);
  EXPECT_TRUE(acked().ends_with("8:2299+1 7:2300+1"));
}

TEST_F(Claiming, KeepsOnlyAsManyDeliveriesAsTheProtocolAllows) {
  const Deliveries taken = take(65'537);
  lose_router();
  EXPECT_EQ(running(), "7:101+65536");
  EXPECT_FALSE(taken[65'535].session_ended());
  EXPECT_TRUE(taken[65'536].session_ended());
}

TEST_F(Claiming, GivesUpAClaimThatFitsInNoFrame) {
  const Deliveries taken = take(400);
  for (std::size_t i = 0; i < taken.size(); i += 2) taken[i].reject();
  round_trip();
  one_.edit([](auto& router) { router.hello_ok.set_max_frame_bytes(1'000); });
  lose_router();
  EXPECT_EQ(running(), "");
  EXPECT_TRUE(taken[1].session_ended());
  EXPECT_FALSE(consumer_->cancelled());
}

TEST_F(Claiming, APoolKeepsItsKeysAndUsesItsIdleThread) {
  std::stop_source stop;
  std::atomic<int> started{0};
  std::atomic<bool> may_end{false};
  auto served = std::async(std::launch::async, [&] {
    return connection_.serve("q", {2, stop.get_token()}, [&](const Delivery&) {
      ++started;
      may_end.wait(false);
    });
  });
  const auto has_asked_for_two = [&] {
    const v1::Request last = one_.requests().back();
    return last.qos().prefetch_count() == 2;
  };
  EXPECT_TRUE(eventually([&] { return !consumes().empty(); }));
  deliver(1, 1, 7, /*key=*/5);
  EXPECT_TRUE(eventually([&] { return started == 1 && has_asked_for_two(); }));
  go_down();
  come_back(/*answers=*/false);
  answer();
  EXPECT_EQ(consume().prefetch_count(), 1u);
  EXPECT_TRUE(eventually([&] {
    return std::ranges::any_of(one_.requests(), [&](const v1::Request& request) {
      return request.request_id() > consumes().back().request_id() &&
             request.qos().prefetch_count() == 2;
    });
  }));
  deliver(2, 1, 8, /*key=*/5);
  round_trip();
  EXPECT_EQ(settled(), Lines{"2 RELEASE"});
  may_end = true;
  may_end.notify_all();
  stop.request_stop();
  EXPECT_TRUE(await(served));
  EXPECT_EQ(settled(), Lines{"1 ACK"});
  EXPECT_EQ(started, 1);
}

TEST_F(Claiming, MovesWithoutWaitingForAJob) {
  const Deliveries taken = take(1, 2);
  ask_to_move();
  ASSERT_TRUE(eventually([&] { return consumes().size() == 2; }));
  EXPECT_TRUE(one_.closed_by_client());
  EXPECT_EQ(running(), "7:101+1");
  EXPECT_EQ(settled(), Lines{"2 RELEASE"});
}

TEST_F(Claiming, StaysForAJobWhileItReadsATemporaryQueue) {
  const Deliveries taken = take(1);
  const Consumer subscriber = connection_.subscribe_exchange("events").value();
  ask_to_move();
  for (int i = 0; i < 3; ++i) round_trip();
  EXPECT_FALSE(one_.closed_by_client());
  taken.ack();
  EXPECT_TRUE(eventually([&] { return one_.closed_by_client(); }));
}

}  // namespace
}  // namespace segue::client
