#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <utility>

namespace segue::node {

/// Work on messages that do not stand side by side, as many as there may be: so much of it in each
/// turn of the loop that others do not wait for it. Works begun earlier take turns with later ones.
/// Reactor's thread.
class IncrementalTaskQueue {
 public:
  /// Goes on with the work: takes one off `left` for each run of messages and stops at 0. True: all
  /// is done, and it is not called again.
  using Piece = std::function<bool(std::size_t& left)>;

  /// Begins at once: what is little is done when this returns.
  void add(Piece piece) {
    if (!piece(left_)) open_.push_back(std::move(piece));
  }
  /// Once in every turn.
  void end_turn() {
    left_ = kRunsInTurn;
    for (std::size_t works = open_.size(); works > 0 && left_ > 0; --works) {
      Piece piece = std::move(open_.front());
      open_.pop_front();
      add(std::move(piece));
    }
  }
  /// end_turn() has more to do.
  bool wants_turn() const { return !open_.empty(); }

  /// A few milliseconds with what the log and its commit make of them.
  static constexpr std::size_t kRunsInTurn = 2000;

 private:
  std::deque<Piece> open_;
  std::size_t left_ = kRunsInTurn;
};

}  // namespace segue::node
