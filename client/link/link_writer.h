#pragma once

#include <cstdint>

#include "client/link/router_transport.h"
#include "client/wire/publish_batch.h"
#include "common/zmq/link.h"
#include "segue/v1/client.pb.h"

namespace segue::client {

/// Numbers and sends the frames of one session. The router requires consecutive frame numbers, so
/// the first failed send ends the session.
class LinkWriter {
 public:
  LinkWriter(RouterTransport& transport, std::uint64_t epoch, Duration heartbeat, TimePoint now)
      : transport_(transport), link_(epoch, heartbeat, now), now_(now) {}

  Link& link() { return link_; }
  const Link& link() const { return link_; }
  RouterTransport& transport() { return transport_; }
  /// Sets the current time. Each send records it, to determine when the next heartbeat is due.
  void set_now(TimePoint now) { now_ = now; }
  /// Returns false once a send has failed.
  bool ok() const { return ok_; }

  void send(v1::ClientFrame& frame);
  void send_publish(std::uint64_t settled_below, const PublishBatch& batch, PublishBatch::Run run);

 private:
  RouterTransport& transport_;
  Link link_;
  TimePoint now_;
  bool ok_ = true;
};

}  // namespace segue::client
