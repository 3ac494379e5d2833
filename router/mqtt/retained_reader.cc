#include "router/mqtt/retained_reader.h"

#include "common/protocol/mqtt_names.h"
#include "router/base/errors.h"
#include "router/mqtt/topics.h"

namespace segue::router::mqtt {

namespace {

constexpr std::uint64_t kRetainedPageBytes = 64 << 10;
// Further scans drop their first page, and read it again in their turn.
constexpr std::size_t kMaxScansWithPages = 4;
constexpr Duration kRetainedRetryDelay = std::chrono::seconds(1);

}  // namespace

v1::Request RetainedReader::request_for(const Scan& scan) const {
  v1::Request request;
  v1::Browse& browse = *request.mutable_browse();
  browse.set_queue(kMqttRetainedQueue);
  std::string key = level_key_of_topic(scan.filter);
  has_wildcard(scan.filter) ? browse.set_key_pattern(std::move(key))
                            : browse.set_key(std::move(key));
  browse.set_after_key(scan.through_key);
  browse.set_max_bytes(kRetainedPageBytes);
  return request;
}

void RetainedReader::start(const std::string& filter, std::function<void()> done) {
  const bool has_store = context_.find_queue(kMqttRetainedQueue) != nullptr;
  if (!has_store || failing_ || !done) {
    if (has_store) scans_.push_back({filter});
    return done ? done() : void();
  }
  context_.request(request_for({filter}),
                   [this, filter, done](const v1::Reply& reply, const SharedBytes& bodies) {
                     Scan scan{filter};
                     on_page(scan, reply, bodies);
                     if (scan.has_message() || scan.more)
                       scans_.push_back(scans_.size() < kMaxScansWithPages ? scan : Scan{filter});
                     done();
                   });
}

void RetainedReader::on_page(Scan& scan, const v1::Reply& reply, const SharedBytes& bodies) {
  if (reply.has_error() && !is_not_found(reply.error())) {
    failing_ = true;
    // Live messages now overtake the pages that have been read, which makes those outdated.
    for (Scan& waiting : scans_) {
      if (waiting.has_message()) waiting = {waiting.filter};
    }
    retry_at_ = context_.services.time.now + kRetainedRetryDelay;
    return;
  }
  // Live messages were sent while this page was read, so it may be older than they are.
  if (std::exchange(failing_, false)) return;
  const v1::BrowseOk& page = reply.browse_ok();
  scan = {scan.filter, nullptr, 0, page.through_key(), page.more()};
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
    if ((failing_ && context_.services.time.now < retry_at_) || !context_.link.can_request()) break;
    reading_ = true;
    // Unlike Context::request(), this lets the client's acknowledgements through meanwhile.
    v1::Request request = request_for(scan);
    context_.link.request(request, [this, &scan](v1::Reply& reply, const SharedBytes& bodies) {
      reading_ = false;
      on_page(scan, reply, bodies);
    });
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
