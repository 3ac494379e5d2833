#include "router/protocols/mqtt/publish/will_search.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "router/monitoring/router_peers.h"

namespace segue::router::mqtt {

namespace {

// A virtual host whose node is down occupies one read, and must not delay the others.
constexpr std::size_t kMaxRecordReads = 16;
constexpr Duration kSearchAgainAfter = std::chrono::seconds(10);

v1::Browse records_after(const std::string& key) {
  v1::Browse keys;
  keys.set_key_pattern("#");
  keys.set_after_key(key);
  keys.set_max_bytes(256 << 10);
  return keys;
}

}  // namespace

WillSearch::Read::Read(Services& services, const Cursor& from)
    : vhost(from.vhost), reader(services, vhost, records_after(from.after_key), [] {}) {}

void WillSearch::on_tick() {
  if (!services_.core.check_accepting()) return reads_.clear();
  if (!services_.catalog.complete()) return;
  const std::uint64_t disappearances = services_.peers.disappearances();
  if (std::exchange(disappearances_, disappearances) != disappearances)
    next_search_at_ = services_.time.now;
  for (auto read = reads_.begin(); read != reads_.end();) {
    std::optional<RecordReader::Page>& page = read->reader.poll();
    if (page) on_page(read->vhost, *page);
    read = page ? reads_.erase(read) : std::next(read);
  }
  if (unread_.empty() && services_.time.now >= next_search_at_) {
    next_search_at_ = TimePoint::max();
    const CatalogState& catalog = services_.catalog.state();
    for (const v1::VhostDefinition* vhost : catalog.list_vhosts("", catalog.vhost_count())) {
      if (catalog.find_queue(vhost->name(), kMqttRecordQueue) != nullptr)
        unread_.push_back({vhost->name()});
    }
  }
  for (; !unread_.empty() && reads_.size() < kMaxRecordReads; unread_.pop_front())
    reads_.emplace_back(services_, unread_.front());
}

void WillSearch::on_page(const std::string& vhost, RecordReader::Page& page) {
  bool is_complete = !is_error(page.outcome.reason);
  for (const v1::MqttSessionRecord& record : page.records) {
    if (record.has_will() && !services_.peers.reaches(record.will().router()))
      is_complete &= wills_.adopt(vhost, record.will()) == Step::kDone;
  }
  if (page.after_key) unread_.push_back({vhost, *std::move(page.after_key)});
  if (!is_complete)
    next_search_at_ = std::min(next_search_at_, services_.time.now + kSearchAgainAfter);
}

}  // namespace segue::router::mqtt
