#pragma once

#include <memory>

namespace segue::node {

/// Holds a `T` that is allocated on the first write. Until then, reads see an empty `T`. This keeps
/// idle queues small.
template <typename T>
class Lazy {
 public:
  bool allocated() const { return value_ != nullptr; }
  const T& operator*() const { return value_ ? *value_ : kEmpty; }
  const T* operator->() const { return &**this; }
  /// Returns the value for writing, allocating it if necessary.
  T& edit() {
    if (!value_) value_ = std::make_unique<T>();
    return *value_;
  }
  void release_if_empty() {
    if (value_ && value_->empty()) value_.reset();
  }

 private:
  static inline const T kEmpty{};

  std::unique_ptr<T> value_;
};

}  // namespace segue::node
