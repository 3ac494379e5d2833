#include "node/transfer/transfer_link.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

namespace segue::node {
namespace {

NodeLink::Options transfer_link_options(const TransferContext& context, const std::string& target,
                                        const std::string& endpoint) {
  NodeLink::Options options = context.options.link;
  options.node_id = target;
  options.endpoint = endpoint;
  options.hello.set_kind(v1::PEER_KIND_TRANSFER);
  return options;
}

}  // namespace

TransferLink::TransferLink(TransferContext& context, const std::string& target,
                           const std::string& endpoint)
    : context_(context),
      transport_(context.connect(endpoint)),
      link_(transfer_link_options(context, target, endpoint), *transport_, *this, context.random,
            context.log) {}

Status TransferLink::poll() {
  // The window limits the number of answers. A failed link is not polled, so it never reconnects.
  while (link_.last_error().is_ok() && link_.poll(context_.clock.now())) {
  }
  if (target_.error_code() != 0) {
    return Status(code_from_number(target_.error_code()),
                  fmt::format("node {}: {}", link_.node_id(), target_.error_text()));
  }
  if (link_.last_error().is_ok()) return {};
  return Status(Code::kShardUnavailable, link_.last_error().message());
}

void TransferLink::on_frame(v1::NodeFrame& frame, SharedBytes /*bodies*/) {
  if (!frame.has_transfer_status()) return;
  target_ = frame.transfer_status();
  answered_at_ = context_.clock.now();
}

void TransferLink::send_after(CatalogPosition position, v1::Transfer transfer) {
  v1::PeerFrame frame;
  frame.set_catalog_history(position.history);
  frame.set_catalog_index(position.index.value);
  frame.set_catalog_epoch(position.epoch);
  *frame.mutable_transfer() = std::move(transfer);
  link_.send(frame, {}, context_.clock.now());
}

void TransferLink::send(v1::Transfer transfer, const std::vector<SharedBytes>& bytes,
                        std::uint64_t cost) {
  v1::PeerFrame frame;
  *frame.mutable_transfer() = std::move(transfer);
  sent_bytes_ += cost;
  link_.send(frame, bytes, context_.clock.now());
}

bool TransferLink::has_room() const {
  return sent_bytes_ < target_.processed_bytes() +
                           std::min(target_.window_bytes(), context_.options.window_bytes);
}

}  // namespace segue::node
