#include "common/tcp_server/acknowledgement_timer.h"

#include <gtest/gtest.h>

namespace segue::tcp {
namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;

class AcknowledgementTimerTest : public testing::Test {
 protected:
  /// Lets time pass, and sends the acknowledgement if it becomes due.
  void pass(Duration time) {
    now_ += time;
    if (timer_.due() > now_) return;
    timer_.on_acknowledged(timer_.due());
    ++calls_;
  }
  /// Receives a packet that gets no answer, and the next one as soon as it is acknowledged. Then
  /// answers that one. Returns how long the client has held it back.
  Duration exchange_with_nagle() {
    timer_.on_input(now_);
    const Duration held = timer_.due() - now_;
    pass(held + microseconds(50));
    timer_.on_input(now_);
    timer_.on_output(now_);
    return held;
  }
  void answer_after(Duration time) {
    timer_.on_input(now_);
    pass(time);
    timer_.on_output(now_);
  }

  TimePoint now_ = TimePoint() + std::chrono::hours(1);
  AcknowledgementTimer timer_;
  int calls_ = 0;
};

TEST_F(AcknowledgementTimerTest, AClientThatHoldsBackPacketsSeldomWaitsAndOnlyForAMillisecond) {
  Duration held{};
  for (int round = 0; round < 99; ++round) held += exchange_with_nagle();
  EXPECT_EQ(held, milliseconds(3));
}

TEST_F(AcknowledgementTimerTest, AnswersThatWaitForTheDiskSoonCostNoCall) {
  for (int round = 0; round < 1000; ++round) answer_after(milliseconds(5));
  EXPECT_EQ(calls_, 3);
  EXPECT_EQ(exchange_with_nagle(), milliseconds(8));
  EXPECT_EQ(exchange_with_nagle(), milliseconds(0));
}

TEST_F(AcknowledgementTimerTest, UnrelatedOutputDoesNotLengthenTheWait) {
  for (int round = 0; round < 10; ++round) answer_after(milliseconds(100));
  EXPECT_EQ(exchange_with_nagle(), milliseconds(1));
}

TEST_F(AcknowledgementTimerTest, AStreamOfInputCostsNoCall) {
  for (int packet = 0; packet < 1000; ++packet) {
    timer_.on_input(now_);
    pass(microseconds(900));
  }
  EXPECT_EQ(calls_, 0);
}

}  // namespace
}  // namespace segue::tcp
