#include "router/flow/upload_memory.h"

#include <algorithm>
#include <bit>

namespace segue::router {

namespace {

/// An upload has stalled if less than a tenth of it arrives in this time.
constexpr Duration kMaxUploadStall = std::chrono::seconds(30);

/// Returns the nominal size of the wait queue for a message of `bytes`.
std::uint64_t nominal_size_of(std::uint64_t bytes) {
  return size_class_of(bytes) == kLargeMessage ? std::bit_ceil(bytes) : 1 << 20;
}

}  // namespace

void UploadMemory::update(std::uint64_t budget, std::uint64_t charged_bytes,
                          BytesByVhost draining) {
  const std::uint64_t eighth = budget / 8;
  const std::uint64_t other_bytes = charged_bytes - std::min(charged_bytes, used_bytes());
  const auto left_of = [&](std::uint64_t bytes) { return bytes - std::min(bytes, other_bytes); };
  large_pool_.set_capacity(left_of(6 * eighth));
  medium_pool_.set_capacity(std::min(eighth, left_of(7 * eighth)));
  budget_ = budget;
  charged_bytes_ = charged_bytes;
  draining_ = std::move(draining);
  draining_bytes_ = 0;
  for (const auto& [vhost, bytes] : draining_) draining_bytes_ += bytes;
  has_changed_ = true;
  medium_pool_.prune();
  large_pool_.prune();
}

bool UploadMemory::has_waiters(const std::string& vhost, SizeClass size_class) const {
  const auto waits = [&](const auto& queue) {
    return size_class_of(queue.first.second) == size_class && queue.second.has_waiters();
  };
  return std::any_of(wait_queues_.lower_bound({vhost, 0}),
                     wait_queues_.upper_bound({vhost, UINT64_MAX}), waits);
}

bool UploadMemory::allows_excess(const WaitQueueKey& key) const {
  // Only unconfirmed publishes are a reason to wait, as with a slow disk. Other memory may never be
  // freed, so waiting for it could stop the uploads forever.
  if (draining_bytes_ < budget_ / 8) return true;
  // The publishes may wait for one paused node. Leave room for smaller messages and for other
  // virtual hosts, which may go elsewhere.
  const auto& [vhost, max_bytes] = key;
  const auto own = draining_.find(vhost);
  const bool has_backlog = own != draining_.end() && own->second >= budget_ / 16;
  const std::uint64_t margin = std::min(max_bytes, budget_ / 16) * (has_backlog ? 4 : 1);
  return charged_bytes_ + margin < budget_;
}

MemoryPool* UploadMemory::find_room(const Upload& upload) {
  const auto fits = [&](const MemoryPool& pool) {
    const Reservation& present = upload.reservation_;
    const std::uint64_t kept = present.pool() == &pool ? present.bytes() : 0;
    return pool.fits(upload.vhost(), upload.wanted_bytes_ - std::min(upload.wanted_bytes_, kept));
  };
  if (MemoryPool& own = own_pool(upload.size_class()); fits(own)) return &own;
  // Smaller messages may use what large ones leave, but must not keep one waiting.
  const bool may_borrow = upload.size_class() != kLargeMessage && fits(large_pool_) &&
                          !has_waiters(upload.vhost(), kLargeMessage);
  return may_borrow ? &large_pool_ : nullptr;
}

void UploadMemory::end_iteration() {
  if (waiter_count_ == 0 || !std::exchange(has_changed_, false)) return;
  for (auto& [key, queue] : wait_queues_) serve(key, queue);
}

void UploadMemory::serve(const WaitQueueKey& key, WaitQueue& queue) {
  const auto resume = [](Upload& upload, MemoryPool& pool) {
    upload.take_from(pool);
    upload.wake_();
  };
  while (queue.has_waiters()) {
    const auto& first =
        queue.before_last_step.empty() ? queue.before_earlier_step : queue.before_last_step;
    Upload& next = *first.begin()->second;
    MemoryPool* const pool = find_room(next);
    if (pool == nullptr) break;
    resume(next, *pool);
  }
  if (!queue.has_waiters() || queue.unlimited != nullptr || !allows_excess(key)) return;
  Upload& oldest = *std::ranges::find_if(queue.all, [](const auto& one) {
                      return one.second->is_waiting_;
                    })->second;
  queue.unlimited = &oldest;
  charged_bytes_ += std::min(key.second, budget_ / 16);
  resume(oldest, own_pool(oldest.size_class()));
}

std::vector<SessionId> UploadMemory::waiting_sessions() const {
  std::vector<SessionId> sessions;
  for (const auto& [key, queue] : wait_queues_) {
    for (const auto& [ticket, upload] : queue.all) {
      if (upload->is_waiting_) sessions.push_back(upload->session_);
    }
  }
  return sessions;
}

std::set<SessionId> UploadMemory::stalled_sessions() const {
  std::set<SessionId> sessions;
  if (waiter_count_ == 0) return sessions;
  // A virtual host that has used up its share waits only for its own sessions.
  std::set<const MemoryPool*> full_pools;
  for (const auto& [key, queue] : wait_queues_) {
    const MemoryPool& pool =
        size_class_of(key.second) == kLargeMessage ? large_pool_ : medium_pool_;
    if (queue.has_waiters() && pool.is_within_share(key.first)) full_pools.insert(&pool);
  }
  for (const auto& [key, queue] : wait_queues_) {
    for (const auto& [ticket, upload] : queue.all) {
      if (!upload->has_stalled()) continue;
      const MemoryPool* const pool = upload->reservation_.pool();
      if (full_pools.contains(pool) ||
          has_waiters(key.first, pool == &large_pool_ ? kLargeMessage : kMediumMessage))
        sessions.insert(upload->session_);
    }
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
      reservation_(memory.own_pool(size_class()).reserve(vhost, 0)),
      progressed_at_(memory.time_.now) {
  wait_queue_->second.all.emplace(ticket_, this);
}

Upload::~Upload() {
  end_wait();
  UploadMemory::WaitQueue& queue = wait_queue_->second;
  if (queue.unlimited == this) queue.unlimited = nullptr;
  queue.all.erase(ticket_);
  if (queue.all.empty()) memory_.wait_queues_.erase(wait_queue_);
  memory_.has_changed_ = true;
}

bool Upload::reserve(std::uint64_t used_bytes, std::uint64_t wanted_bytes, bool is_last_step) {
  // The socket may have read ahead before the message's size was known.
  if (used_bytes > reservation_.bytes()) reservation_.grow(used_bytes - reservation_.bytes());
  end_wait();
  if (wanted_bytes <= reservation_.bytes()) return true;
  wanted_bytes_ = wanted_bytes;
  UploadMemory::WaitQueue& queue = wait_queue_->second;
  MemoryPool* pool = queue.has_waiters() ? nullptr : memory_.find_room(*this);
  if (queue.unlimited == this) pool = &memory_.own_pool(size_class());
  if (pool != nullptr) {
    take_from(*pool);
    return true;
  }
  (is_last_step ? queue.before_last_step : queue.before_earlier_step).emplace(ticket_, this);
  is_waiting_ = true;
  ++memory_.waiter_count_;
  memory_.has_changed_ = true;
  return false;
}

bool Upload::suits(std::uint64_t total) const {
  return size_class_of(total) == size_class() &&
         nominal_size_of(total) <= wait_queue_->first.second;
}

void Upload::take_from(MemoryPool& pool) {
  end_wait();
  reservation_ = pool.reserve(vhost(), wanted_bytes_);
}

void Upload::end_wait() {
  if (!std::exchange(is_waiting_, false)) return;
  wait_queue_->second.before_last_step.erase(ticket_);
  wait_queue_->second.before_earlier_step.erase(ticket_);
  --memory_.waiter_count_;
}

void Upload::note_progress(std::uint64_t received, std::uint64_t total, bool is_paused) {
  received_bytes_ = received;
  if (std::exchange(is_paused_, is_paused) || received >= progress_bytes_ + total / 10) {
    progressed_at_ = memory_.time_.now;
    progress_bytes_ = received;
  }
}

bool Upload::has_stalled() const {
  const LoopTime& time = memory_.time_;
  return !is_paused_ && time.now - time.recent_pause >= progressed_at_ + kMaxUploadStall;
}

}  // namespace segue::router
