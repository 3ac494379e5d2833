#include "node/base/peer/credit_claim.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace segue::node {

CreditClaim::CreditClaim(std::shared_ptr<LinkCredit> link, std::string_view vhost, Owner owner,
                         std::optional<std::uint64_t> session)
    : link_(std::move(link)), host_(link_->host_of(vhost)), owner_(std::move(owner)) {
  ++host_.claims;
  if (!session) return;
  session_ = &link_->sessions_[*session];
  session_->id = *session;
  ++session_->claims;
}

CreditClaim::~CreditClaim() {
  cancel();
  link_->give_back(unpaid_);
  --host_.claims;
  if (session_ == nullptr || --session_->claims > 0) return;
  SEGUE_CHECK(session_->sent_bytes == 0);
  link_->sessions_.erase(std::uint64_t{session_->id});
}

// ---- deciding

bool CreditClaim::has_turn() const {
  if (state_ != State::kIdle) return state_ != State::kInSessionQueue;
  return session_ == nullptr ||
         (session_->wait_queues[size_class_].empty() && session_->woken.empty());
}

std::uint64_t CreditClaim::cap() const {
  if (session_ == nullptr || host_.unearned_cap >= host_.session_cap) return host_.session_cap;
  // A client that does not read still fills the buffers of its sockets, so that much earns little.
  constexpr std::uint64_t kSocketBytes = 512 << 10;
  constexpr std::uint64_t kMinCapBytes = 32 << 10;
  const std::uint64_t read = link_->recently_read(*session_);
  const std::uint64_t earned =
      std::min(read / 2, 3 * kMinCapBytes) + 2 * (read - std::min(read, kSocketBytes));
  return std::min(host_.session_cap, std::max({kMinCapBytes, host_.unearned_cap, earned}));
}

std::uint64_t CreditClaim::standing_room() const {
  const std::uint64_t cap = this->cap();
  const std::uint64_t credit = host_.standing.bytes;
  if (session_bytes() >= cap || first_bytes_ > std::min(cap, credit)) return 0;
  return std::clamp(cap - session_bytes(), first_bytes_, credit);
}

bool CreditClaim::may_demand() const {
  if (session_ == nullptr) return true;
  return session_->claimed_bytes[size_class_] < (size_class_ == kSmallMessage ? kMinTurnBytes : 1);
}

bool CreditClaim::head_has_changed() const {
  return owner_.head_version && owner_.head_version() != head_version_;
}

std::uint64_t CreditClaim::room(std::uint64_t first_bytes) {
  const SizeClass size_class = size_class_of(first_bytes);
  if (size_class != size_class_ || (state_ == State::kAllowed && allowance_.bytes < first_bytes))
    cancel();
  size_class_ = size_class;
  first_bytes_ = first_bytes;
  if (state_ == State::kAllowed) return allowance_.bytes;
  const std::uint64_t room = has_turn() ? standing_room() : 0;
  if (room == 0 || state_ != State::kWoken) return room;
  // The claims that were woken together share the room equally.
  return std::max(first_bytes, room / session_->woken.size());
}

bool CreditClaim::admits(std::uint64_t bytes) {
  if (room(bytes) > 0) return true;
  wait(bytes);
  return false;
}

// ---- waiting

void CreditClaim::wait(std::uint64_t wanted_bytes) {
  const bool had_turn = has_turn();
  cancel();
  if (ticket_ == 0) ticket_ = ++link_->last_ticket_;
  wanted_bytes_ = wanted_bytes;
  if (!had_turn || !may_demand()) {
    state_ = State::kInSessionQueue;
    session_->wait_queues[size_class_].emplace(ticket_, this);
    if (!had_turn) link_->note_change(*session_);
    return;
  }
  state_ = State::kInHostQueue;
  const bool continues = cancelled_at_tick_ && link_->ticks_ <= *cancelled_at_tick_ + 1;
  if (!continues) waiting_since_tick_ = link_->ticks_;
  cancelled_at_tick_.reset();
  host_queue().claims.emplace(ticket_, this);
  host_queue().bytes += wanted_bytes_;
  if (session_ != nullptr) session_->claimed_bytes[size_class_] += wanted_bytes_;
  if (owner_.head_version) head_version_ = owner_.head_version();
  link_->note_change(host_);
}

void CreditClaim::give_turn() {
  state_ = State::kWoken;
  session_->woken.insert(session_->wait_queues[size_class_].extract(ticket_));
}

void CreditClaim::allow(std::uint64_t grant) {
  host_queue().claims.erase(ticket_);
  host_queue().bytes -= wanted_bytes_;
  link_->note_change(host_);
  state_ = State::kAllowed;
  allowance_ = {grant, wanted_bytes_};
  allowed_at_tick_ = link_->ticks_;
  link_->allowed_.emplace(ticket_, this);
}

void CreditClaim::cancel() {
  const State state = std::exchange(state_, State::kIdle);
  if (state == State::kIdle) return;
  if (state == State::kInHostQueue) {
    host_queue().claims.erase(ticket_);
    host_queue().bytes -= wanted_bytes_;
    link_->note_change(host_);
    cancelled_at_tick_ = link_->ticks_;
  } else if (state == State::kAllowed) {
    link_->allowed_.erase(ticket_);
    link_->give_back(allowance_);
  }
  if (session_ == nullptr) return;
  if (state == State::kInHostQueue || state == State::kAllowed) {
    session_->claimed_bytes[size_class_] -= wanted_bytes_;
  } else {
    (state == State::kWoken ? session_->woken : session_->wait_queues[size_class_]).erase(ticket_);
  }
  link_->note_change(*session_);
}

// ---- spending

SizeClass CreditClaim::spend(std::uint64_t bytes) {
  Credit& credit = state_ == State::kAllowed ? allowance_ : host_.standing;
  // A run that is split over several frames repeats its header, which room() has not allowed for.
  const std::uint64_t paid = std::min(bytes, credit.bytes);
  credit.bytes -= paid;
  unpaid_ = {credit.grant, unpaid_.bytes + paid};
  if (state_ != State::kAllowed || allowance_.bytes == 0) {
    cancel();
    ticket_ = 0;
    cancelled_at_tick_.reset();
  }
  if (session_ != nullptr) {
    session_->sent_bytes += bytes;
    session_->claimed_bytes[size_class_] += bytes;
  }
  return size_class_;
}

void CreditClaim::pay_for(v1::NodeDelivery& delivery) {
  if (unpaid_.bytes == 0) return;
  delivery.set_grant(unpaid_.grant);
  delivery.set_credit_bytes(std::exchange(unpaid_.bytes, 0));
}

void CreditClaim::release(SizeClass size_class, std::uint64_t bytes) {
  SEGUE_CHECK(bytes <= session_->sent_bytes && bytes <= session_->claimed_bytes[size_class]);
  session_->read_bytes = link_->recently_read(*session_) + bytes;
  session_->read_at_tick = link_->ticks_;
  session_->sent_bytes -= bytes;
  session_->claimed_bytes[size_class] -= bytes;
  link_->note_change(*session_);
}

}  // namespace segue::node
