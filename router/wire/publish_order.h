#pragma once

#include <cstdint>
#include <optional>

#include "router/publish/publish_dependence.h"
#include "router/wire/wire_protocol.h"

namespace segue::router {

class WireContext;

/// Returns the scope of a request, which refers to its strings. Returns nullopt for a request whose
/// scope is not known, and which therefore depends on every publish.
std::optional<OperationScope> scope_of(const v1::Request& request);

/// Decides when an operation may start, for the protocols whose operations follow the earlier
/// publishes of their channel.
///
/// While publishes are being stored, an operation waits for all earlier ones, so that their errors
/// and returns precede its reply. While a publish of the session is stalled, that wait may have no
/// end. The operation then waits only for those that it depends on. Not thread-safe.
class PublishOrder {
 public:
  /// The references must outlive this object.
  PublishOrder(const WireServices& services, WireContext& context)
      : services_(services), context_(context) {}

  /// Returns true if the operation must wait for an earlier publish of `channel`, or of any channel
  /// if that is nullopt. Requires that there is a publish without an outcome. Ask again after each
  /// outcome, and when take_due() returns true.
  bool must_wait(std::optional<ChannelNumber> channel, const std::optional<OperationScope>& scope);
  /// Returns when take_due() must be called. No event reports that a publish has been routed.
  TimePoint next_timer() const { return ask_again_at_; }
  bool take_due() {
    if (services_.time.now < ask_again_at_) return false;
    ask_again_at_ = TimePoint::max();
    return true;
  }
  /// Returns true if a publish that an operation has overtaken still has no outcome.
  bool has_overtaken() const;

 private:
  bool may_overtake(std::optional<ChannelNumber> channel, const OperationScope& scope);

  const WireServices& services_;
  WireContext& context_;
  TimePoint ask_again_at_ = TimePoint::max();
  std::uint64_t overtaken_end_ = 0;  // the sequence number after the last overtaken publish
};

}  // namespace segue::router
