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

/// Serves 20 messages of 600 KiB, two in a page. Each has its position as its id.
class LargeMessageSession final : public MessageSession {
 public:
  static constexpr std::uint64_t kMessages = 20;
  static constexpr std::uint32_t kBodyBytes = 600 << 10;

  Result<v1::Reply> request(const v1::Request& request, std::string& bodies) override {
    const v1::Browse& browse = request.browse();
    v1::Reply reply;
    v1::BrowseOk& page = *reply.mutable_browse_ok();
    if (browse.delayed()) return reply;
    ++pages;
    page.set_through(std::min(browse.after() + 2, kMessages));
    page.set_more(page.through() < kMessages);
    for (std::uint64_t position = browse.after() + 1; position <= page.through(); ++position) {
      if (position == corrupt_position) {
        page.set_corrupt(1);
        continue;
      }
      v1::Range& positions = *page.add_positions();
      positions.set_first(position);
      positions.set_last(position);
      v1::MessageBatch& batch = *page.mutable_batch();
      batch.add_header_index(static_cast<std::uint32_t>(batch.headers_size()));
      batch.add_headers()->mutable_properties()->set_message_id(std::to_string(position));
      batch.add_sizes(browse.omits_bodies() ? 0 : kBodyBytes);
      if (browse.omits_bodies()) {
        page.add_body_sizes(kBodyBytes);
      } else {
        bodies.append(kBodyBytes, 'x');
        ++sent_bodies;
      }
    }
    return reply;
  }
  std::vector<Status> publish(const std::vector<StoredMessage>&) override { return {}; }
  bool must_pause() override { return false; }

  /// Scans all messages, and returns the matches.
  std::vector<FoundMessage> find(const std::string& expression, bool needs_bodies) {
    MessageFilter filter;
    EXPECT_TRUE(filter.add({expression}).is_ok());
    QueueScan scan(*this, {.queue = "q", .filter = filter, .needs_bodies = needs_bodies});
    std::vector<FoundMessage> found;
    while (scan.has_more()) {
      const Matches matches = scan.next(UINT64_MAX).value();
      found.insert(found.end(), matches.messages.begin(), matches.messages.end());
    }
    EXPECT_EQ(scan.unmatchable().corrupt, corrupt_position == 0 ? 0u : 1u);
    EXPECT_EQ(scan.scanned() + scan.unmatchable().corrupt, kMessages);
    return found;
  }

  std::uint64_t corrupt_position = 0;
  std::uint64_t pages = 0;
  std::uint64_t sent_bodies = 0;
};

TEST(QueueScan, LeavesTheBodiesUnlessTheFilterReadsThem) {
  LargeMessageSession session;
  const std::vector<FoundMessage> found = session.find("message-id=12", /*needs_bodies=*/false);
  ASSERT_EQ(found.size(), 1u);
  EXPECT_EQ(found[0].body_bytes, LargeMessageSession::kBodyBytes);
  MessageFilter negation;
  ASSERT_TRUE(negation.add({"message-id!=a"}).is_ok());
  std::optional<ScanCursor> cursor;
  EXPECT_EQ(reach_of_negation(session, "q", negation, cursor).value(), FilterReach::kEverything);
  EXPECT_EQ(session.sent_bodies, 0u);
  EXPECT_EQ(session.find("text=x", /*needs_bodies=*/false).size(), LargeMessageSession::kMessages);
}

TEST(QueueScan, FetchesBodiesOnlyNearARareMatch) {
  for (std::uint64_t position = 1; position <= LargeMessageSession::kMessages; ++position) {
    LargeMessageSession session;
    session.corrupt_position = position == 11 ? 12 : 0;
    const auto found =
        session.find("message-id=" + std::to_string(position), /*needs_bodies=*/true);
    ASSERT_EQ(found.size(), 1u) << position;
    EXPECT_EQ(found[0].message.body.size(), LargeMessageSession::kBodyBytes);
    EXPECT_LE(session.sent_bodies, 6u);
  }
}

TEST(QueueScan, ReadsEachPageOnceIfMostMessagesMatch) {
  LargeMessageSession session;
  EXPECT_EQ(session.find("message-id!=7", /*needs_bodies=*/true).size(), 19u);
  EXPECT_EQ(session.pages, 10u);
}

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
