#include "router/protocols/mqtt/retained_reader.h"

#include "common/names/mqtt_names.h"
#include "router/base/errors.h"
#include "router/catalog/connection_fences.h"
#include "router/protocols/mqtt/topics.h"

namespace segue::router::mqtt {

namespace {

constexpr std::uint64_t kRetainedPageBytes = 64 << 10;
// Limits the pages in memory. A scan beyond this number reads nothing until the earlier ones end.
constexpr std::size_t kMaxScansWithPages = 4;
constexpr Duration kRetainedWait = std::chrono::seconds(2);
constexpr Duration kRetainedRetryDelay = std::chrono::seconds(1);

}  // namespace

bool RetainedReader::has_store() const {
  return context_.find_queue(kMqttRetainedQueue) != nullptr;
}

void RetainedReader::start(const std::string& filter, std::uint64_t backlog_end,
                           std::function<void()> done) {
  const bool has_scan = has_store();
  if (has_scan) scans_.push_back({filter, backlog_end});
  if (!done) return;
  if (!has_scan || failing_ || reading_ || scans_.size() > kMaxScansWithPages) return done();
  ++context_.pending_requests;
  on_first_page_ = std::move(done);
  read(std::prev(scans_.end()));
}

void RetainedReader::end_wait() {
  if (!on_first_page_) return;
  --context_.pending_requests;
  std::exchange(on_first_page_, {})();
}

void RetainedReader::poll() {
  if (!reading_ || context_.services.time.now < due_at_) return;
  failing_ = true;
  end_wait();
}

void RetainedReader::on_overtaken() {
  if (std::exchange(overtaken_, true)) return;
  for (Scan& scan : scans_) {
    if (scan.has_message()) scan = {scan.filter, scan.backlog_end};
  }
}

void RetainedReader::read(std::list<Scan>::iterator scan) {
  reading_ = true;
  overtaken_ = false;
  due_at_ = context_.services.time.now + kRetainedWait;
  v1::Request request;
  v1::Browse& browse = *request.mutable_browse();
  browse.set_queue(kMqttRetainedQueue);
  std::string key = level_key_of_topic(scan->filter);
  if (has_wildcard(scan->filter)) {
    browse.set_key_pattern(std::move(key));
  } else {
    browse.set_key(std::move(key));
  }
  browse.set_after_key(scan->through_key);
  browse.set_max_bytes(kRetainedPageBytes);
  const auto on_reply = [this, scan](const v1::Reply& reply, const SharedBytes& bodies) {
    reading_ = false;
    failing_ = reply.has_error() && !is_not_found(reply.error());
    due_at_ = context_.services.time.now + kRetainedRetryDelay;
    if (!failing_ && !overtaken_) on_page(*scan, reply, bodies);
    if (!scan->has_message() && !scan->more) scans_.erase(scan);
    end_wait();
  };
  // current() retries a failed read. A retry by the request queue would hold up live messages.
  context_.requests.send_once(std::move(request), on_reply);
}

void RetainedReader::on_page(Scan& scan, const v1::Reply& reply, const SharedBytes& bodies) {
  const v1::BrowseOk& page = reply.browse_ok();
  scan = {scan.filter, scan.backlog_end, nullptr, 0, page.through_key(), page.more()};
  if (Subscription* const subscription = subscriptions_.find(scan.filter))
    subscription->read_at = context_.services.fences.clock().now();
  if (!page.has_batch()) return;
  auto messages = MessageBatch::parse(SharedBytes::from(page.batch().SerializeAsString()), bodies);
  if (!messages) return context_.fail({Reason::kUnspecifiedError, messages.status().message()});
  scan.page = *std::move(messages);
}

RetainedReader::Scan* RetainedReader::current() {
  for (; !scans_.empty() && !reading_; scans_.pop_front()) {
    Scan& scan = scans_.front();
    if (scan.has_message()) return &scan;
    if (!scan.more) continue;
    if (!failing_ || context_.services.time.now >= due_at_) read(scans_.begin());
    break;
  }
  return nullptr;
}

std::uint64_t RetainedReader::memory_bytes() const {
  std::uint64_t bytes = scans_.size() * (sizeof(Scan) + 2 * kMaxTopicBytes);
  auto scan = scans_.begin();
  for (std::size_t i = 0; i < kMaxScansWithPages && scan != scans_.end(); ++i, ++scan)
    bytes += scan->page == nullptr ? 0 : scan->page->memory_bytes();
  return bytes;
}

}  // namespace segue::router::mqtt
