#include "router/protocols/mqtt/delivery/retained_reader.h"

#include <algorithm>

#include "common/monitoring/mqtt_clients.h"
#include "common/names/mqtt_names.h"
#include "common/names/mqtt_topics.h"
#include "router/base/errors.h"
#include "router/catalog/connection_fences.h"

namespace segue::router::mqtt {

namespace {

// Only larger pages spend delivery credit. See v1::NodeDelivery.credit_bytes.
constexpr std::uint64_t kMinCreditedBytes = 4 << 10;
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
  if (!has_scan || failing_ || reading_ != nullptr || scans_.size() > kMaxScansWithPages)
    return done();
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
  if (reading_ == nullptr || context_.services.time.now < due_at_) return;
  failing_ = true;
  discard_pages_from(std::next(scans_.begin()), kMinCreditedBytes);
  end_wait();
}

std::list<RetainedReader::Scan>::const_iterator RetainedReader::active_end() const {
  const auto count = static_cast<std::ptrdiff_t>(std::min(scans_.size(), kMaxScansWithPages));
  return std::next(scans_.begin(), count);
}

bool RetainedReader::has_messages() const {
  return std::any_of(scans_.begin(), active_end(), std::mem_fn(&Scan::has_message));
}

void RetainedReader::on_live_message(const std::string& topic, const Backlog& backlog) {
  for (auto scan = scans_.begin(); scan != active_end(); ++scan) {
    // A message from before the subscription is not newer than the page.
    if ((scan->has_message() || &*scan == reading_) && !backlog.precedes(scan->backlog_end) &&
        filter_matches(scan->filter, topic))
      scan->overtaken.insert(topic);
  }
}

void RetainedReader::discard_pages() {
  discards_read_ = true;
  discard_pages_from(scans_.begin(), 0);
}

void RetainedReader::release_memory() {
  discard_pages_from(scans_.begin(), kMinCreditedBytes);
}

void RetainedReader::discard_pages_from(std::list<Scan>::iterator scan, std::uint64_t min_bytes) {
  for (; scan != active_end(); ++scan) {
    if (!scan->has_message()) continue;
    if (scan->page->serialized().size() + scan->page->bodies().size() < min_bytes) continue;
    scan->page = nullptr;
    scan->through_key = scan->after_key;
    scan->more = true;
  }
}

void RetainedReader::read(std::list<Scan>::iterator scan) {
  reading_ = &*scan;
  discards_read_ = false;
  *scan = {scan->filter, scan->backlog_end, scan->through_key, nullptr, 0, scan->through_key};
  due_at_ = context_.services.time.now + kRetainedWait;
  const auto on_reply = [this, scan](const v1::Reply& reply, const SharedBytes& bodies) {
    reading_ = nullptr;
    failing_ = reply.has_error() && !is_not_found(reply.error());
    due_at_ = context_.services.time.now + kRetainedRetryDelay;
    if (!failing_ && !discards_read_) on_page(*scan, reply, bodies);
    if (!scan->has_message() && !scan->more) scans_.erase(scan);
    end_wait();
  };
  // current() retries a failed read. A retry by the request queue would delay live messages.
  context_.requests.send_once(browse_retained(scan->filter, scan->through_key), on_reply);
}

void RetainedReader::on_page(Scan& scan, const v1::Reply& reply, const SharedBytes& bodies) {
  const v1::BrowseOk& page = reply.browse_ok();
  scan.through_key = page.through_key();
  scan.more = page.more();
  if (Subscription* const subscription = subscriptions_.find(scan.filter))
    subscription->read_at = context_.services.fences.clock().now();
  if (!page.has_batch()) return;
  auto messages = MessageBatch::parse(SharedBytes::from(page.batch().SerializeAsString()), bodies);
  if (!messages) return context_.fail({Reason::kUnspecifiedError, messages.status().message()});
  scan.page = *std::move(messages);
}

RetainedReader::Scan* RetainedReader::current() {
  for (; !scans_.empty(); scans_.pop_front()) {
    Scan& scan = scans_.front();
    if (scan.has_message()) return &scan;
    scan.page = nullptr;  // it must not keep its memory during a wait
    if (reading_ != nullptr) break;
    if (!scan.more) continue;
    if (!failing_ || context_.services.time.now >= due_at_) read(scans_.begin());
    break;
  }
  return nullptr;
}

std::uint64_t RetainedReader::memory_bytes() const {
  std::uint64_t bytes = scans_.size() * (sizeof(Scan) + 3 * kMaxTopicBytes);
  for (auto scan = scans_.begin(); scan != active_end(); ++scan) {
    bytes += scan->page == nullptr ? 0 : scan->page->memory_bytes();
    bytes += scan->overtaken.size() * kMaxTopicBytes;
  }
  return bytes;
}

}  // namespace segue::router::mqtt
