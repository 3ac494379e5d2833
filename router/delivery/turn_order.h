#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <utility>

namespace segue::router {

/// A member's position in a TurnOrder.
struct TurnPosition {
  std::uint64_t served = 0;  // in messages
  std::uint64_t ticket = 0;  // orders members that were served equally; 0 outside the order
};

/// Orders members so that the one that was served least is next. `Member` has a TurnPosition named
/// `turn`, and must leave before it is destroyed. Operations take logarithmic time.
template <typename Member>
class TurnOrder {
 public:
  /// Returns null if no member is waiting.
  Member* next() const { return members_.empty() ? nullptr : members_.begin()->second; }
  /// Returns true if `member` is waiting, and less than `lead` messages ahead of next().
  bool is_within(const Member& member, std::uint64_t lead) const {
    return member.turn.ticket != 0 && member.turn.served < next()->turn.served + lead;
  }

  /// Adds `member` unless it is waiting already. It may catch up on at most `max_lag` of the
  /// messages that it has missed.
  void join(Member& member, std::uint64_t max_lag) {
    if (member.turn.ticket != 0) return;
    member.turn.served = std::max(member.turn.served, highest_ - std::min(highest_, max_lag));
    insert(member);
  }
  /// Returns true if `member` was waiting.
  bool leave(Member& member) {
    const std::uint64_t ticket = std::exchange(member.turn.ticket, 0);
    return members_.erase({member.turn.served, ticket}) > 0;
  }
  void set_served(Member& member, std::uint64_t served) {
    const bool was_waiting = leave(member);
    member.turn.served = served;
    highest_ = std::max(highest_, served);
    if (was_waiting) insert(member);
  }

 private:
  void insert(Member& member) {
    member.turn.ticket = ++tickets_;
    members_[{member.turn.served, member.turn.ticket}] = &member;
  }

  std::map<std::pair<std::uint64_t, std::uint64_t>, Member*> members_;
  std::uint64_t highest_ = 0;
  std::uint64_t tickets_ = 0;
};

}  // namespace segue::router
