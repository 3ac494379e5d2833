#pragma once

#include <memory>

#include "broker.h"
#include "support.h"

namespace segue::bench::peers {

/// An adapter that manages one quorum queue over AMQP 0-9-1, and uses it over another protocol.
template <typename ProtocolSender, typename ProtocolReceiver>
class QuorumQueueClient : public Broker {
 public:
  explicit QuorumQueueClient(const Workload& workload)
      : workload_(workload), topology_(make_rabbitmq(workload, "quorum")) {
    if (workload.queues != 1 || workload.keys > 0 || workload.tls || workload.host != "127.0.0.1") {
      fail("amqp10 and stomp require one queue on 127.0.0.1, without keys or TLS");
    }
  }

  void create_queues() override { topology_->create_queues(); }
  void delete_queues() override { topology_->delete_queues(); }

  std::unique_ptr<Sender> open_sender() override {
    return std::make_unique<ProtocolSender>(workload_);
  }

  std::unique_ptr<Receiver> open_receiver() override {
    return std::make_unique<ProtocolReceiver>(workload_);
  }

 private:
  const Workload& workload_;
  std::unique_ptr<Broker> topology_;
};

}  // namespace segue::bench::peers
