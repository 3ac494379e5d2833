#include "client/link/link_writer.h"

#include "client/wire/frame_writer.h"

namespace segue::client {

void LinkWriter::send(v1::ClientFrame& frame) {
  if (!ok_) return;
  frame.mutable_link()->set_epoch(link_.epoch());
  frame.mutable_link()->set_sequence(link_.next_sequence(now_));
  ok_ = transport_.send(frame.SerializeAsString(), {}, false);
}

void LinkWriter::send_publish(std::uint64_t settled_below, const PublishBatch& batch,
                              PublishBatch::Run run) {
  if (!ok_) return;
  std::string header =
      write_publish(link_.epoch(), link_.next_sequence(now_), settled_below, batch, run);
  ok_ = transport_.send(std::move(header), {batch.bodies(run)}, true);
}

}  // namespace segue::client
