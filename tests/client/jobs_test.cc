// Revocation, serve() and cancel_job(), in orders of events that only a fake router can arrange.

#include <algorithm>
#include <atomic>
#include <future>
#include <stop_token>
#include <thread>

#include "tests/client/client_fixture.h"

namespace segue::client {
namespace {

class Jobs : public ClientTest {
 protected:
  using Outcomes = std::vector<std::string>;

  ~Jobs() override {
    finish();
    stop_.request_stop();
    (void)connection_.close();
  }

  /// Starts serve(), whose consumer has the number 1.
  void serve(std::uint32_t concurrency, Consumer::Handler handler) {
    served_ = std::async(std::launch::async, [this, concurrency, run = std::move(handler)] {
      return connection_.serve("q", {concurrency, stop_.get_token()}, [&](const Delivery& job) {
        ++started_;
        run(job);
      });
    });
    ASSERT_TRUE(eventually([&] { return !one_.requests().empty(); }));
  }
  /// Serves jobs that return at once, except those with the body "hold", which wait for finish().
  void serve_holding(std::uint32_t concurrency) {
    serve(concurrency, [this](const Delivery& job) {
      if (job.body() == "hold") is_finishing_.wait(false);
    });
  }
  void finish() {
    is_finishing_ = true;
    is_finishing_.notify_all();
  }
  /// Also lifts the prefetch limit, so that the client keeps every delivery that a test sends.
  void hold_confirms() {
    one_.edit([](FakeRouter::Behaviour& router) {
      router.confirm = false;
      router.on_request = [](const v1::Request& request, v1::Reply& reply, std::string&) {
        if (request.has_consume()) reply.mutable_consume_ok()->set_prefetch_is_unlimited(true);
      };
    });
  }
  void publish() { EXPECT_TRUE(connection_.publisher().publish(Message::to_queue("out", "x"))); }
  /// Delivers one job, and waits until its handler has started.
  void start(std::uint64_t tag, const std::string& body, std::uint64_t key = 0) {
    const int before = started_;
    deliver(tag, {body}, {key});
    ASSERT_TRUE(eventually([&] { return started_ > before; }));
  }
  void deliver(std::uint64_t first_tag, const std::vector<std::string>& messages,
               const std::vector<std::uint64_t>& keys) {
    v1::RouterFrame frame;
    frame.mutable_deliver()->set_consumer(1);
    frame.mutable_deliver()->set_first_tag(first_tag);
    std::string bodies;
    FakeRouter::fill(messages, frame.mutable_deliver()->mutable_batch(), bodies);
    frame.mutable_deliver()->mutable_batch()->mutable_keys()->Add(keys.begin(), keys.end());
    one_.send(std::move(frame), bodies);
  }
  /// Returns once the client has read the frame.
  void revoke(std::uint64_t first, std::uint64_t last, v1::RevokeReason reason) {
    v1::RouterFrame frame;
    frame.mutable_revoked()->set_consumer(1);
    frame.mutable_revoked()->set_reason(reason);
    v1::Range* tags = frame.mutable_revoked()->add_tags();
    tags->set_first(first);
    tags->set_last(last);
    one_.send(std::move(frame));
    round_trip();
  }
  void round_trip() { EXPECT_TRUE(connection_.admin().queue_status("q")); }
  void await_published(std::size_t count) {
    ASSERT_TRUE(eventually([&] { return one_.published().size() >= count; }));
  }
  /// Waits for `count` settled tags, and returns all of them, formatted like "3 RELEASE revoked".
  Outcomes outcomes(std::size_t count) {
    Outcomes list;
    EXPECT_TRUE(eventually([&] {
      list.clear();
      round_trip();
      for (const v1::Settle& settle : one_.settles()) {
        for (const v1::SettledTags& part : settle.settled()) {
          for (std::uint64_t tag = part.tags().first(); tag <= part.tags().last(); ++tag) {
            list.push_back(std::to_string(tag) + " " + v1::Outcome_Name(part.outcome()).substr(8) +
                           (part.was_revoked() ? " revoked" : "") +
                           (part.delay_ms() > 0 ? " delayed" : ""));
          }
        }
      }
      return list.size() >= count;
    }));
    std::ranges::sort(list);
    return list;
  }
  v1::Qos last_qos() const {
    v1::Qos last;
    for (const v1::Request& request : one_.requests()) {
      if (request.has_qos()) last = request.qos();
    }
    return last;
  }

  Connection connection_ = open();
  std::stop_source stop_;
  std::atomic<int> started_{0};
  std::atomic<bool> is_finishing_{false};
  std::future<Status> served_;
};

TEST_F(Jobs, ASettlementMarksOnlyItsRevokedDeliveries) {
  auto consumer = connection_.subscribe("q", {.prefetch = 10});
  deliver(1, {"a", "b", "c", "d", "e"}, {});
  const Deliveries taken = consumer->next_batch(3, kLong).value();
  const std::stop_token token = taken[1].stop_token();
  revoke(2, 2, v1::REVOKE_REASON_CANCELLED);
  revoke(2, 2, v1::REVOKE_REASON_TIMED_OUT);
  revoke(4, UINT64_MAX, v1::REVOKE_REASON_REQUEUED);
  revoke(3, 1, v1::REVOKE_REASON_REQUEUED);
  EXPECT_TRUE(eventually([&] { return token.stop_requested(); }));
  taken.ack();
  EXPECT_EQ(taken[0].revoked(), std::nullopt);
  EXPECT_EQ(taken[1].revoked(), RevokeReason::kCancelled);
  const Delivery buffered = consumer->next(kLong).value();
  EXPECT_TRUE(buffered.stop_token().stop_requested());
  EXPECT_TRUE(await(buffered.ack_confirmed()));
  deliver(6, {"f"}, {});
  consumer->close();
  EXPECT_EQ(outcomes(6), (Outcomes{"1 ACK", "2 ACK revoked", "3 ACK", "4 ACK", "5 RELEASE revoked",
                                   "6 RELEASE"}));
}

TEST_F(Jobs, AStopCallbackMaySettleADeliveryOfAClosedConsumer) {
  auto consumer = connection_.subscribe("q", {.prefetch = 10});
  deliver(1, {"a", "b"}, {});
  const Deliveries taken = consumer->next_batch(2, kLong).value();
  const std::stop_callback release(taken[0].stop_token(), [&] { taken[0].release(); });
  const std::stop_token second = taken[1].stop_token();
  consumer->close();
  revoke(1, 1, v1::REVOKE_REASON_TIMED_OUT);
  EXPECT_EQ(outcomes(1), Outcomes{"1 RELEASE revoked"});
  EXPECT_FALSE(second.stop_requested());
  reconnect(connection_, one_);
  EXPECT_TRUE(eventually([&] { return second.stop_requested(); }));
  EXPECT_EQ(taken[1].revoked(), RevokeReason::kSessionEnded);
}

TEST_F(Jobs, EachJobWaitsForItsOwnConfirmsWithoutItsThread) {
  hold_confirms();
  serve(1, [this](const Delivery&) { publish(); });
  for (std::uint64_t tag = 1; tag <= 4; ++tag) start(tag, "job");
  await_published(4);
  EXPECT_EQ(outcomes(0), Outcomes{});
  revoke(4, 4, v1::REVOKE_REASON_CANCELLED);
  EXPECT_EQ(outcomes(1), Outcomes{"4 RELEASE revoked"});
  one_.reject(2, 2, 601);
  one_.confirm(3, 4);
  EXPECT_EQ(outcomes(3), (Outcomes{"2 REQUEUE", "3 ACK", "4 RELEASE revoked"}));
  stop_.request_stop();
  EXPECT_EQ(served_.wait_for(std::chrono::milliseconds(50)), std::future_status::timeout);
  one_.confirm(1, 1);
  EXPECT_TRUE(await(served_));
  EXPECT_EQ(outcomes(4).front(), "1 ACK");
  EXPECT_TRUE(connection_.close(kLong)) << "the job has dealt with the rejection";
}

TEST_F(Jobs, AStopWaitsForNoConfirmOfAnEndedSession) {
  hold_confirms();
  serve(1, [this](const Delivery&) { publish(); });
  start(1, "job");
  await_published(1);
  stop_.request_stop();
  reconnect(connection_, one_);
  EXPECT_TRUE(await(served_));
}

TEST_F(Jobs, AWaitDoesNotReportTheRefusalOfAnEarlierJob) {
  hold_confirms();
  serve(1, [this](const Delivery& job) {
    publish();
    if (job.body() == "settles") job.ack();
    if (job.body() == "waits") {
      EXPECT_TRUE(connection_.publisher().wait_for_confirms(kLong));
    }
  });
  start(1, "returns");
  start(2, "settles");
  start(3, "waits");
  await_published(3);
  one_.reject(1, 2, 601);
  one_.confirm(3, 3);
  EXPECT_EQ(outcomes(3), (Outcomes{"1 REQUEUE", "2 ACK", "3 ACK"}));
  EXPECT_FALSE(connection_.close(kLong)) << "nobody has seen the second rejection";
}

TEST_F(Jobs, ACallbackReceivesARefusalOnlyWhileItsHandlerRuns) {
  hold_confirms();
  serve(1, [this](const Delivery& job) {
    const auto called = std::make_shared<std::promise<void>>();
    const auto callback = [called](const Result<Confirmation>&) { called->set_value(); };
    EXPECT_TRUE(connection_.publisher().publish(Message::to_queue("out", "x"), callback));
    if (job.body() == "waits") await(called->get_future());
  });
  start(1, "returns");
  start(2, "waits");
  await_published(2);
  one_.reject(1, 2, 601);
  EXPECT_EQ(outcomes(2), (Outcomes{"1 REQUEUE", "2 ACK"}));
}

TEST_F(Jobs, ABusyPoolReleasesRevokedDeliveriesAndBusyKeysAtOnce) {
  serve_holding(1);
  start(1, "hold", 7);
  revoke(1, 1, v1::REVOKE_REASON_CANCELLED);
  deliver(2, {"a", "b", "c", "d"}, {5, 7, 6, 0});
  EXPECT_EQ(outcomes(1), Outcomes{"3 RELEASE delayed"});
  revoke(4, 4, v1::REVOKE_REASON_CANCELLED);
  EXPECT_EQ(outcomes(2).back(), "4 RELEASE revoked");
  finish();
  EXPECT_EQ(outcomes(5), (Outcomes{"1 RELEASE revoked", "2 ACK", "3 RELEASE delayed",
                                   "4 RELEASE revoked", "5 ACK"}));
  EXPECT_EQ(started_, 3);
}

TEST_F(Jobs, TimedOutJobsLowerThePrefetchLimitAndFinallyPauseThePool) {
  serve_holding(2);
  start(1, "hold");
  ASSERT_TRUE(eventually([&] { return last_qos().prefetch_count() == 2; }));
  start(2, "hold");
  revoke(1, 1, v1::REVOKE_REASON_TIMED_OUT);
  EXPECT_TRUE(eventually([&] { return last_qos().prefetch_count() == 1; }));
  EXPECT_FALSE(last_qos().paused());
  revoke(2, 2, v1::REVOKE_REASON_TIMED_OUT);
  EXPECT_TRUE(eventually([&] { return last_qos().paused(); }));
  finish();
  EXPECT_TRUE(eventually([&] { return !last_qos().paused(); }));
  start(3, "job");
  EXPECT_EQ(outcomes(3), (Outcomes{"1 RELEASE revoked", "2 RELEASE revoked", "3 ACK"}));
}

TEST_F(Jobs, CancellingAddsUpAllPagesAndFailsIfOneDoes) {
  one_.edit([](FakeRouter::Behaviour& router) {
    router.on_request = [](const v1::Request& request, v1::Reply& reply, std::string&) {
      const v1::CancelJob& cancel = request.cancel_job();
      if (cancel.cursor().size() == 2 && cancel.message_id() == "fails")
        return reply.mutable_error()->set_code(600);
      reply.mutable_cancel_job_ok()->set_ready(cancel.cursor().size());
      if (cancel.cursor().size() < 2)
        reply.mutable_cancel_job_ok()->set_cursor(cancel.cursor() + "x");
    };
  });
  EXPECT_EQ(connection_.admin().cancel_job("q", "id").value().total(), 3u);
  EXPECT_EQ(connection_.admin().cancel_job("q", "fails").error().code,
            ErrorCode::kShardUnavailable);
}

}  // namespace
}  // namespace segue::client
