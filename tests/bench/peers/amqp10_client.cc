// AMQP 1.0, through the protocol engine of Qpid Proton: durable messages, unsettled on both links.
#include <proton/connection.h>
#include <proton/delivery.h>
#include <proton/event.h>
#include <proton/link.h>
#include <proton/message.h>
#include <proton/sasl.h>
#include <proton/session.h>
#include <proton/transport.h>

#include <cstring>

#include "quorum_queue_client.h"
#include "support.h"
#include "tcp_stream.h"

namespace segue::bench::peers {
namespace {

template <typename Object>
using ProtonPointer = std::unique_ptr<Object, void (*)(Object*)>;

pn_bytes_t proton_view(std::string_view text) {
  return {text.size(), text.data()};
}

/// A connection with one session, and one link to or from the workload's queue.
class ProtonLink {
 public:
  /// Waits until the link is attached. `create` is pn_sender or pn_receiver.
  ProtonLink(const Workload& workload, pn_link_t* (*create)(pn_session_t*, const char*))
      : stream_(workload.port) {
    pn_connection_t* const connection = connection_.get();
    pn_connection_collect(connection, events_.get());
    pn_connection_set_container(connection, "peer_load");
    pn_connection_set_hostname(connection, ("vhost:" + workload.vhost).c_str());
    pn_connection_set_user(connection, workload.user.c_str());
    pn_connection_set_password(connection, workload.password.c_str());
    pn_sasl_allowed_mechs(pn_sasl(transport_.get()), "PLAIN");
    pn_sasl_set_allow_insecure_mechs(pn_sasl(transport_.get()), true);
    pn_transport_bind(transport_.get(), connection);
    pn_connection_open(connection);

    pn_session_t* const session = pn_session(connection);
    pn_session_open(session);
    link_ = create(session, "bench");
    pn_link_set_snd_settle_mode(link_, PN_SND_UNSETTLED);
    pn_terminus_set_address(
        pn_link_is_sender(link_) ? pn_link_target(link_) : pn_link_source(link_),
        ("/queues/" + queue_name(0)).c_str());
    pn_link_open(link_);
    await("attach", [&] { return (pn_link_state(link_) & PN_REMOTE_ACTIVE) != 0; });
  }

  ~ProtonLink() {
    pn_connection_close(connection_.get());
    await("close",
          [&] { return (pn_connection_state(connection_.get()) & PN_REMOTE_CLOSED) != 0; });
  }

  pn_link_t* get() const { return link_; }

  /// Sends all pending frames with one write.
  void flush() {
    output_.clear();
    for (ssize_t size = 0; (size = pn_transport_pending(transport_.get())) > 0;) {
      output_.append(pn_transport_head(transport_.get()), static_cast<std::size_t>(size));
      pn_transport_pop(transport_.get(), static_cast<std::size_t>(size));
    }
    stream_.write(output_);
  }

  /// Reads once, and calls `on_delivery` for each delivery that has arrived or changed. Returns
  /// false if nothing arrived within `timeout`.
  template <typename Handler>
  bool poll(std::chrono::microseconds timeout, const Handler& on_delivery) {
    const auto input = stream_.read(timeout);
    for (auto rest = input; !rest.empty();) {
      const auto taken = pn_transport_push(transport_.get(), rest.data(), rest.size());
      if (taken <= 0) break;  // the connection has ended, and an event has the reason
      rest.remove_prefix(static_cast<std::size_t>(taken));
    }
    while (pn_event_t* const event = pn_collector_next(events_.get())) {
      if (pn_event_type(event) == PN_DELIVERY) {
        on_delivery(pn_event_delivery(event));
      } else if (pn_condition_t* const error = pn_event_condition(event)) {
        const char* const description = pn_condition_get_description(error);
        fail(description ? description : pn_condition_get_name(error));
      }
    }
    return !input.empty();
  }

 private:
  template <typename Condition>
  void await(const std::string& frame, const Condition& is_done) {
    while (!is_done()) {
      flush();
      if (!poll(TcpStream::kReplyTimeout, [](pn_delivery_t*) {})) fail("no answer to " + frame);
    }
  }

  TcpStream stream_;
  ProtonPointer<pn_collector_t> events_{pn_collector(), pn_collector_free};
  ProtonPointer<pn_connection_t> connection_{pn_connection(), pn_connection_free};
  ProtonPointer<pn_transport_t> transport_{pn_transport(), pn_transport_free};
  pn_link_t* link_ = nullptr;
  std::string output_;
};

class ProtonSender : public Sender {
 public:
  explicit ProtonSender(const Workload& workload)
      : workload_(workload), link_(workload, pn_sender) {
    pn_message_set_durable(message_.get(), true);
    pn_message_set_inferred(message_.get(), true);  // sends the body as a data section
    if (!workload.headers) return;
    pn_data_t* const properties = pn_message_properties(message_.get());
    pn_data_put_map(properties);
    pn_data_enter(properties);
    for (const auto& [name, value] : kApplicationHeaders) {
      pn_data_put_string(properties, proton_view(name));
      pn_data_put_string(properties, proton_view(value));
    }
  }

  void publish(std::size_t, MessageNumber number, std::string_view body) override {
    // Proton would queue the message, but it scans that queue whenever it writes.
    while (pn_link_credit(link_.get()) <= 0) {
      link_.flush();
      if (!read_outcomes(TcpStream::kReplyTimeout)) fail("the broker grants no credit");
    }
    if (workload_.ids) {
      const auto id = message_id(number);
      pn_message_set_id(message_.get(), {PN_STRING, {.as_bytes = proton_view(id)}});
    }
    pn_data_clear(pn_message_body(message_.get()));
    pn_data_put_binary(pn_message_body(message_.get()), proton_view(body));
    encoded_.resize(body.size() + kRoomForProperties);
    std::size_t size = encoded_.size();
    if (pn_message_encode(message_.get(), encoded_.data(), &size) != 0) fail("cannot encode");
    pn_delivery(link_.get(), pn_dtag(reinterpret_cast<const char*>(&number), sizeof number));
    pn_link_send(link_.get(), encoded_.data(), size);
    pn_link_advance(link_.get());
  }

  void flush() override { link_.flush(); }

  void poll(std::chrono::microseconds timeout, std::vector<MessageNumber>& confirmed) override {
    if (accepted_.empty()) read_outcomes(timeout);
    confirmed.insert(confirmed.end(), accepted_.begin(), accepted_.end());
    accepted_.clear();
  }

 private:
  static constexpr std::size_t kRoomForProperties = 512;

  bool read_outcomes(std::chrono::microseconds timeout) {
    return link_.poll(timeout, [&](pn_delivery_t* delivery) {
      if (pn_delivery_remote_state(delivery) != PN_ACCEPTED) fail("a message was not accepted");
      std::memcpy(&accepted_.emplace_back(), pn_delivery_tag(delivery).start,
                  sizeof(MessageNumber));
      pn_delivery_settle(delivery);
    });
  }

  const Workload& workload_;
  ProtonLink link_;
  ProtonPointer<pn_message_t> message_{pn_message(), pn_message_free};
  std::string encoded_;
  std::vector<MessageNumber> accepted_;
};

/// Tops its credit up to the prefetch as it settles, like Proton's own flow controller.
class ProtonReceiver : public Receiver {
 public:
  explicit ProtonReceiver(const Workload& workload)
      : workload_(workload), link_(workload, pn_receiver) {
    grant(workload.prefetch);
  }

  std::size_t receive() override {
    std::size_t count = 0;
    link_.poll(kWait, [&](pn_delivery_t* delivery) {
      if (!pn_delivery_readable(delivery) || pn_delivery_partial(delivery)) return;
      encoded_.resize(pn_delivery_pending(delivery));
      pn_link_recv(link_.get(), encoded_.data(), encoded_.size());
      if (encoded_.size() < workload_.size) fail("a delivery is too short");
      pn_link_advance(link_.get());
      pn_delivery_update(delivery, PN_ACCEPTED);
      pn_delivery_settle(delivery);
      ++count;
    });
    if (count > 0) grant(count);
    return count;
  }

 private:
  void grant(std::size_t credit) {
    pn_link_flow(link_.get(), static_cast<int>(credit));
    link_.flush();
  }

  const Workload& workload_;
  ProtonLink link_;
  std::string encoded_;
};

}  // namespace

std::unique_ptr<Broker> make_amqp10(const Workload& workload) {
  return std::make_unique<QuorumQueueClient<ProtonSender, ProtonReceiver>>(workload);
}

}  // namespace segue::bench::peers
