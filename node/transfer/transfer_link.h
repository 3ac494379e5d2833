#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "common/catalog/catalog_state.h"
#include "node/transfer/transfer_context.h"

namespace segue::node {

/// The source's end of the link for one attempt to send a shard. Tracks the target's progress and
/// the flow-control window. Its first failure is final. Reactor thread only.
class TransferLink final : private NodeLink::Events {
 public:
  /// `context` must outlive the link. The first poll() connects.
  TransferLink(TransferContext& context, const std::string& target, const std::string& endpoint);
  ~TransferLink() override { link_.close(context_.clock.now()); }

  /// Reads the target's answers. Returns an error once the link or the target has failed.
  Status poll();
  TimePoint next_timer() const { return link_.next_timer(); }
  const std::string& node() const { return link_.node_id(); }
  bool is_up() const { return link_.is_up(); }

  /// Sends a message that the target handles only once its catalog has reached `position`.
  void send_after(CatalogPosition position, v1::Transfer transfer);
  /// Sends a message that takes `cost` bytes of the window. The next poll() reports a failure.
  void send(v1::Transfer transfer, const std::vector<SharedBytes>& bytes = {},
            std::uint64_t cost = 0);
  /// Returns true if the window allows another message, of any size.
  bool has_room() const;

  /// Returns the target's latest answer, and when it arrived.
  const v1::TransferStatus& target() const { return target_; }
  TimePoint answered_at() const { return answered_at_; }

 private:
  void on_up(const v1::PeerHelloOk&) override {}
  void on_down(const Status&) override {}
  void on_frame(v1::NodeFrame& frame, SharedBytes bodies) override;

  TransferContext& context_;
  const std::unique_ptr<LinkTransport> transport_;
  NodeLink link_;
  v1::TransferStatus target_;
  TimePoint answered_at_{};
  std::uint64_t sent_bytes_ = 0;
};

}  // namespace segue::node
