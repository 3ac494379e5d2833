#include "common/selection/queue_scan.h"

#include <gtest/gtest.h>

#include "common/selection/removal_preview.h"

namespace segue {
namespace {

/// Serves one page of 100 messages, and asks for a pause after `checks_left` checks.
class PausingSession final : public MessageSession {
 public:
  static constexpr std::uint64_t kMessages = 100;

  Result<v1::Reply> request(const v1::Request& request, std::string& bodies) override {
    v1::Reply reply;
    v1::BrowseOk& page = *reply.mutable_browse_ok();
    const std::uint64_t after = request.browse().after();
    if (request.browse().delayed() || after >= kMessages) return reply;
    page.set_through(kMessages);
    v1::Range& positions = *page.add_positions();
    positions.set_first(after + 1);
    positions.set_last(kMessages);
    page.mutable_batch()->add_headers();
    for (std::uint64_t i = after; i < kMessages; ++i) page.mutable_batch()->add_sizes(1);
    bodies.assign(kMessages - after, 'x');
    return reply;
  }
  std::vector<Status> publish(const std::vector<StoredMessage>&) override { return {}; }
  bool must_pause() override { return --checks_left <= 0; }

  int checks_left = 0;
};

TEST(QueueScan, PausesWithinAPageAndContinuesThere) {
  PausingSession session;
  session.checks_left = 7;
  QueueScan scan(session, {.queue = "q"});
  EXPECT_EQ(scan.next(UINT64_MAX)->messages.size(), 7u);
  EXPECT_EQ(scan.next(UINT64_MAX)->messages.size(), 1u) << "every call makes progress";
  EXPECT_TRUE(scan.has_more());

  session.checks_left = 1000;
  QueueScan rest(session, {.queue = "q", .start = scan.cursor()});
  EXPECT_EQ(rest.next(UINT64_MAX)->messages.size(), PausingSession::kMessages - 8);
  EXPECT_FALSE(rest.has_more());
}

TEST(QueueScan, TheCheckOfANegationPausesAfterAnyMessage) {
  PausingSession session;
  MessageFilter filter;
  ASSERT_TRUE(filter.add({"text!=y"}).is_ok());
  std::optional<ScanCursor> cursor;
  for (std::uint64_t read = 1; read < PausingSession::kMessages; ++read) {
    ASSERT_EQ(reach_of_negation(session, "q", filter, cursor).value(), FilterReach::kUndecided);
    ASSERT_EQ(cursor.value_or(ScanCursor()).after, read);
  }
  EXPECT_EQ(reach_of_negation(session, "q", filter, cursor).value(), FilterReach::kEverything);
}

}  // namespace
}  // namespace segue
