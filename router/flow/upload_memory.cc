#include "router/flow/upload_memory.h"

#include <algorithm>
#include <bit>
#include <ranges>
#include <string_view>

#include "common/base/check.h"

namespace segue::router {

namespace {

// A client that sends 16 KiB/s never stalls. This rate leaves it room for overhead and jitter.
constexpr std::int64_t kMinBytesPerSecond = 12 << 10;
// An upload that is this far behind that rate has stalled, and is closed if others wait.
constexpr Duration kMaxLag = std::chrono::seconds(30);
// A client that is sending delivers new bytes within this time of being read.
constexpr Duration kResponseTime = std::chrono::seconds(1);
// An upload may exceed the limit if it would finish within this time. After many uploads have
// stalled, a newly admitted one is also closed if it sends nothing within this time.
constexpr Duration kTrialTime = std::chrono::seconds(3);
// A message of unknown size may be small. It may grow this far although others wait.
constexpr std::uint64_t kMaxGuessedBytes = 256 << 10;

/// Returns the nominal size of the wait queue for a message of `bytes`.
std::uint64_t nominal_size_of(std::uint64_t bytes) {
  return BySizeClass<std::uint64_t>{64 << 10, 1 << 20, std::bit_ceil(bytes)}[size_class_of(bytes)];
}

}  // namespace

auto UploadMemory::queues_of(const std::string& vhost) const {
  return std::ranges::subrange(wait_queues_.lower_bound({vhost, 0}),
                               wait_queues_.upper_bound({vhost, UINT64_MAX}));
}

auto UploadMemory::queues_of(const std::string& vhost, SizeClass size_class) const {
  return queues_of(vhost) | std::views::filter([size_class](const auto& entry) {
           return size_class_of(entry.first.second) == size_class;
         }) |
         std::views::values;
}

bool UploadMemory::has_waiters(const std::string& vhost, SizeClass size_class) const {
  return waiter_count_ > 0 &&
         std::ranges::any_of(queues_of(vhost, size_class),
                             [](const WaitQueue& queue) { return !queue.waiting.empty(); });
}

Upload* UploadMemory::first_waiter(const std::string& vhost, SizeClass size_class,
                                   const std::function<bool(const Upload&)>& qualifies) const {
  Upload* first = nullptr;
  for (const WaitQueue& queue : queues_of(vhost, size_class)) {
    if (queue.waiting.empty()) continue;
    Upload* const head = queue.waiting.begin()->second;
    if ((first == nullptr || head->ticket_ < first->ticket_) && qualifies(*head)) first = head;
  }
  return first;
}

void UploadMemory::update(std::uint64_t budget, std::uint64_t charged_bytes,
                          BytesByVhost draining) {
  shares_ = {budget};
  unadmitted_pool_.set_capacity(shares_.unadmitted_upload_bytes());
  unadmitted_pool_.prune();
  // A socket may have read far ahead before its message's size was known. If that has overfilled
  // the pool, fewer uploads are admitted.
  std::uint64_t uploads = std::min(unadmitted_pool_.used(), unadmitted_pool_.capacity());
  for (const MemoryPool& pool : pools_) uploads += pool.used();
  const std::uint64_t other_bytes = charged_bytes - std::min(charged_bytes, uploads);
  for (const SizeClass size_class : kSizeClasses) {
    pools_[size_class].set_capacity(shares_.upload_bytes(size_class, other_bytes));
    pools_[size_class].prune();
  }
  charged_bytes_ = charged_bytes;
  draining_ = std::move(draining);
  draining_bytes_ = 0;
  for (const auto& [vhost, bytes] : draining_) draining_bytes_ += bytes;
  has_changed_ = true;
  // If a client has stopped sending, pass the unused part of its reservation to waiting uploads.
  for (Upload* const upload : awaited_uploads()) {
    if (upload->state_ == Upload::State::kAdmitted && upload->lag() >= kResponseTime &&
        upload->need_.next < upload->reserved_bytes())
      upload->give_back();
  }
  // An upload that has only seemed fast makes way, before it has filled much.
  for (const auto& [key, queue] : wait_queues_) {
    if (queue.fast == nullptr || !queue.fast->is_at_start()) continue;
    const Duration admitted_for = time_.now - time_.recent_pause - queue.fast->state_since_;
    if (!queue.fast->is_fast(admitted_for - kResponseTime / 4)) queue.fast->give_back();
  }
}

std::uint64_t UploadMemory::used_bytes() const {
  std::uint64_t bytes = unadmitted_pool_.used();
  for (const MemoryPool& pool : pools_) bytes += pool.used();
  return bytes;
}

std::uint64_t UploadMemory::bytes_outside(const std::string& vhost) const {
  if (upload_count_ == 0) return 0;
  std::uint64_t own = unadmitted_pool_.reserved_by(vhost);
  for (const MemoryPool& pool : pools_) own += pool.reserved_by(vhost);
  for (const auto& [key, queue] : queues_of(vhost))
    own += queue.all.size() * Upload::kUnreservedBytes;
  return used_bytes() + upload_count_ * Upload::kUnreservedBytes - own;
}

bool UploadMemory::allows_excess(const Upload& upload) const {
  const auto& [key, queue] = *upload.wait_queue_;
  const auto& [vhost, max_bytes] = key;
  const std::uint64_t backlog = shares_.publish_backlog_bytes();
  // Messages that are huge for this router pass one at a time.
  if ((queue.oldest != nullptr || queue.fast != nullptr) && upload.wanted_bytes() > 2 * backlog)
    return false;
  // Only unconfirmed publishes are a reason to wait, as with a slow disk. Other memory may never be
  // freed, so waiting for it could stop the uploads forever.
  if (draining_bytes_ < 2 * backlog) return true;
  // Smaller messages could keep a slow disk busy forever, so let a larger one in now and then.
  if (time_.now >= queue.admitted_at + kMaxLag) return charged_bytes_ < shares_.budget;
  // The publishes may wait for one paused node. Leave room for smaller messages and for other
  // virtual hosts, which may go elsewhere.
  const auto own = draining_.find(vhost);
  const bool has_backlog = own != draining_.end() && own->second >= backlog;
  const std::uint64_t margin = std::min(max_bytes, backlog) * (has_backlog ? 4 : 1);
  return charged_bytes_ + margin < shares_.budget;
}

MemoryPool* UploadMemory::find_room(const Upload& upload) {
  const auto fits = [&](const MemoryPool& pool) {
    const Reservation& present = upload.reservation_;
    const std::uint64_t kept = present.pool() == &pool ? present.bytes() : 0;
    return pool.fits(upload.vhost(), upload.wanted_bytes() - std::min(upload.wanted_bytes(), kept));
  };
  if (MemoryPool& own = pools_[upload.size_class()]; fits(own)) return &own;
  // Smaller messages may use what large ones leave, but must not keep one waiting.
  MemoryPool& large = pools_[kLargeMessage];
  return fits(large) && !has_waiters(upload.vhost(), kLargeMessage) ? &large : nullptr;
}

void UploadMemory::end_iteration() {
  if (waiter_count_ == 0 || !std::exchange(has_changed_, false)) return;
  for (auto& [key, queue] : wait_queues_) {
    if (queue.waiting.empty()) continue;
    serve_in_order(key.first, size_class_of(key.second));
    serve_fast(queue);
  }
}

void UploadMemory::serve_in_order(const std::string& vhost, SizeClass size_class) {
  while (Upload* const next = first_waiter(vhost, size_class, [](const Upload&) { return true; })) {
    MemoryPool* const pool = find_room(*next);
    if (pool == nullptr) break;
    next->resume(*pool);
  }
  const auto has_admitted_in_turn = [](const WaitQueue& queue) {
    return queue.admitted > (queue.fast == nullptr ? 0U : 1U);
  };
  if (std::ranges::any_of(queues_of(vhost, size_class), has_admitted_in_turn)) return;
  Upload* const oldest =
      first_waiter(vhost, size_class, [this](const Upload& head) { return allows_excess(head); });
  if (oldest == nullptr) return;
  oldest->wait_queue_->second.oldest = oldest;
  resume_beyond_limit(*oldest);
}

void UploadMemory::serve_fast(WaitQueue& queue) {
  if (queue.fast != nullptr || queue.waiting_and_fast.empty()) return;
  // Choose the newest, because a crowd of older ones may only have seemed fast.
  Upload& newest = *queue.waiting_and_fast.rbegin()->second;
  if (!allows_excess(newest)) return;
  queue.fast = &newest;
  resume_beyond_limit(newest);
}

void UploadMemory::resume_beyond_limit(Upload& upload) {
  charged_bytes_ += std::min(upload.wait_queue_->first.second, shares_.publish_backlog_bytes());
  upload.resume(pools_[upload.size_class()]);
}

std::vector<SessionId> UploadMemory::waiting_sessions() const {
  std::vector<SessionId> sessions;
  for (const auto& [key, queue] : wait_queues_) {
    for (const auto& [ticket, upload] : queue.waiting) sessions.push_back(upload->session_);
  }
  SEGUE_CHECK(sessions.size() == waiter_count_);
  return sessions;
}

Duration UploadMemory::longest_wait() const {
  TimePoint since = time_.now;
  for (const auto& [key, queue] : wait_queues_) {
    for (const auto& [ticket, upload] : queue.waiting)
      since = std::min(since, upload->state_since_);
  }
  return time_.now - since;
}

std::vector<Upload*> UploadMemory::awaited_uploads() const {
  std::vector<Upload*> uploads;
  if (waiter_count_ == 0) return uploads;
  // A virtual host that has used up its share waits only for its own sessions.
  std::set<std::string_view> waiting_vhosts;
  bool has_full_pool = false;
  for (const auto& [key, queue] : wait_queues_) {
    if (queue.waiting.empty()) continue;
    waiting_vhosts.insert(key.first);
    has_full_pool |= pools_[size_class_of(key.second)].is_within_share(key.first);
  }
  for (const auto& [key, queue] : wait_queues_) {
    if (!has_full_pool && !waiting_vhosts.contains(key.first)) continue;
    for (const auto& [ticket, upload] : queue.all) {
      if (upload->reserved_bytes() > 0) uploads.push_back(upload);
    }
  }
  return uploads;
}

std::map<SessionId, std::uint64_t> UploadMemory::awaited_bytes() const {
  std::map<SessionId, std::uint64_t> bytes;
  for (const Upload* const upload : awaited_uploads())
    bytes[upload->session_] = upload->reserved_bytes();
  return bytes;
}

std::set<SessionId> UploadMemory::take_stalled_sessions() {
  std::set<SessionId> sessions;
  for (const Upload* const upload : awaited_uploads()) {
    WaitQueue& queue = upload->wait_queue_->second;
    const bool is_suspect = upload->is_unproven_ && upload->state_ == Upload::State::kAdmitted &&
                            queue.suspicion >= queue.admitted;
    if (upload->is_paused_ || upload->lag() < (is_suspect ? kTrialTime : kMaxLag)) continue;
    sessions.insert(upload->session_);
    queue.suspicion = std::min(queue.suspicion + 2, 2 * queue.admitted);
  }
  return sessions;
}

// ---- one upload

Upload::Upload(UploadMemory& memory, SessionId session, const std::string& vhost,
               std::uint64_t max_bytes, std::function<void()> wake)
    : memory_(memory),
      session_(session),
      wait_queue_(memory.wait_queues_.try_emplace({vhost, nominal_size_of(max_bytes)}).first),
      ticket_(++memory.last_ticket_),
      wake_(std::move(wake)),
      started_at_(memory.time_.now),
      reservation_(memory.unadmitted_pool_.reserve(vhost, 0)),
      progressed_at_(started_at_) {
  UploadMemory::WaitQueue& queue = wait_queue_->second;
  if (queue.all.empty()) queue.admitted_at = started_at_;
  queue.all.emplace(ticket_, this);
  ++memory_.upload_count_;
}

Upload::~Upload() {
  enter(State::kUnadmitted);
  UploadMemory::WaitQueue& queue = wait_queue_->second;
  queue.all.erase(ticket_);
  --memory_.upload_count_;
  if (!queue.all.empty()) return;
  SEGUE_CHECK(queue.admitted == 0 && queue.waiting.empty() && queue.oldest == nullptr &&
              queue.fast == nullptr);
  memory_.wait_queues_.erase(wait_queue_);
}

bool Upload::reserve(const Need& need, bool is_paused) {
  const TimePoint now = memory_.time_.now;
  // A pause between a message's announcement and its body says nothing about the client's speed.
  started_at_ = need.received == 0 ? TimePoint::max() : std::min(started_at_, now);
  if (need.received > progress_bytes_) {
    const auto bytes = static_cast<std::int64_t>(need.received - progress_bytes_);
    const std::chrono::microseconds earned(1'000'000 * bytes / kMinBytesPerSecond);
    progressed_at_ = std::min<TimePoint>(now, progressed_at_ + earned);
    progress_bytes_ = need.received;
    // Earlier bytes may only have waited in the socket's buffer.
    std::size_t& suspicion = wait_queue_->second.suspicion;
    if (state_ == State::kAdmitted && now >= state_since_ + kResponseTime &&
        std::exchange(is_unproven_, false) && suspicion > 0)
      --suspicion;
  }
  need_ = need;
  if (state_ == State::kAdmitted && need.next > reserved_bytes()) outgrow();
  if (state_ == State::kUnadmitted && need.next > reserved_bytes()) request();
  // The socket may have read ahead before the message's size was known.
  if (state_ != State::kAdmitted && need.held > std::max(reserved_bytes(), kUnreservedBytes))
    reservation_.grow(need.held - reserved_bytes());
  const bool was_paused = std::exchange(is_paused_, is_paused || state_ == State::kWaiting);
  if (was_paused && !is_paused_) progressed_at_ = now;
  return state_ != State::kWaiting;
}

void Upload::request() {
  // The start of a large message takes only what it fills, so that a few clients cannot reserve
  // the pool by announcing a size.
  if (size_class_of(wanted_bytes()) == kLargeMessage && is_at_start()) {
    if (!need_.may_wait) return;  // its read-ahead needs no reservation
    if (may_start()) {
      reservation_ = memory_.unadmitted_pool_.reserve(vhost(), need_.next);
      return;
    }
  }
  if (!memory_.has_waiters(vhost(), size_class())) {
    if (MemoryPool* const pool = memory_.find_room(*this)) return admit(*pool);
  }
  if (need_.may_wait) enter(State::kWaiting);
}

bool Upload::may_start() const {
  const MemoryPool& pool = memory_.unadmitted_pool_;
  if (!pool.fits(vhost(), need_.next)) return false;
  if (!need_.has_size && need_.next <= kMaxGuessedBytes) return true;
  return !memory_.has_waiters(vhost(), size_class()) &&
         pool.reserved_by(vhost()) < memory_.shares_.starting_upload_bytes();
}

void Upload::outgrow() {
  UploadMemory::WaitQueue& queue = wait_queue_->second;
  if (queue.oldest == this || queue.fast == this) return admit(memory_.pools_[size_class()]);
  // Others of unknown size will probably outgrow their admissions too. What they hold must not keep
  // them from being admitted again.
  if (!need_.has_size) queue.usual_bytes = need_.whole;
  enter(State::kUnadmitted);
  reservation_ = memory_.unadmitted_pool_.reserve(vhost(), need_.held);
}

std::uint64_t Upload::wanted_bytes() const {
  const std::uint64_t usual = wait_queue_->second.usual_bytes;
  return need_.has_size || need_.next > usual ? need_.whole : usual;
}

void Upload::finish() {
  std::uint64_t& usual = wait_queue_->second.usual_bytes;
  if (!need_.has_size) usual = std::max(need_.next, usual - usual / 8);
}

bool Upload::suits(std::uint64_t max_bytes) const {
  return nominal_size_of(max_bytes) <= wait_queue_->first.second;
}

Duration Upload::lag() const {
  return memory_.time_.now - memory_.time_.recent_pause - progressed_at_;
}

bool Upload::is_fast(Duration elapsed) const {
  const double part = static_cast<double>(need_.received) / static_cast<double>(wanted_bytes());
  return elapsed <= kTrialTime * part;
}

void Upload::admit(MemoryPool& pool) {
  if (state_ == State::kWaiting) progressed_at_ = memory_.time_.now;
  if (state_ != State::kAdmitted) enter(State::kAdmitted);
  reservation_ = pool.reserve(vhost(), wanted_bytes());
}

void Upload::resume(MemoryPool& pool) {
  admit(pool);
  wake_();
}

void Upload::give_back() {
  if (!memory_.unadmitted_pool_.fits(vhost(), need_.next)) return;
  enter(State::kUnadmitted);
  reservation_ = memory_.unadmitted_pool_.reserve(vhost(), need_.next);
  wake_();
}

void Upload::enter(State state) {
  UploadMemory::WaitQueue& queue = wait_queue_->second;
  const State previous = std::exchange(state_, state);
  state_since_ = memory_.time_.now;
  memory_.has_changed_ = true;
  if (previous == State::kAdmitted) {
    SEGUE_CHECK(queue.admitted > 0);
    --queue.admitted;
    if (queue.oldest == this) queue.oldest = nullptr;
    if (queue.fast == this) queue.fast = nullptr;
  } else if (previous == State::kWaiting) {
    memory_.waiter_count_ -= queue.waiting.erase(ticket_);
    queue.waiting_and_fast.erase(ticket_);
  }
  if (state == State::kAdmitted) {
    ++queue.admitted;
    queue.admitted_at = state_since_;
  }
  if (state != State::kWaiting) return;
  ++memory_.waiter_count_;
  queue.waiting.emplace(ticket_, this);
  is_unproven_ = true;
  if (is_fast(state_since_ - std::min(started_at_, state_since_)))
    queue.waiting_and_fast.emplace(ticket_, this);
}

}  // namespace segue::router
