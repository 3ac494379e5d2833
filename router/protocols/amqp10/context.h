#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <set>
#include <string>

#include "router/catalog/catalog_view.h"
#include "router/protocols/amqp10/frames.h"
#include "router/protocols/amqp10/messages.h"
#include "router/wire/session_connection.h"

namespace segue::router::amqp10 {

class Consumer;

/// The highest channel of a session, and the highest handle of a link in a session.
inline constexpr std::uint32_t kMaxChannel = 255;
inline constexpr std::uint32_t kMaxHandle = 255;
/// See WireContext::spend().
inline constexpr std::size_t kWorkPerConvertedByte = 4;
/// Identifies a link in its connection: the channel in the high byte, and the handle in the low
/// one.
using LinkId = ChannelNumber;

/// Links that wait for their turn, each at most once. The links may have ended since.
class LinkQueue {
 public:
  void push(LinkId link) {
    if (members_.insert(link).second) order_.push_back(link);
  }
  /// Requires that the queue is not empty.
  LinkId pop() {
    const LinkId link = order_.front();
    order_.pop_front();
    members_.erase(link);
    return link;
  }
  bool empty() const { return order_.empty(); }

 private:
  std::list<LinkId> order_;
  std::set<LinkId> members_;
};

/// Returns the name under which clients know the broker. It is the same at every router.
inline std::string node_name(const ClusterConfig& config) {
  return "segue@" + config.cluster.substr(0, 200);
}

/// The objects that all connections of a router share.
struct Services : WireServices {
  explicit Services(const WireServices& router) : WireServices(router) {}

  PublishConverter publishes{core};
  DeliveryConverter deliveries{config.mqtt.exchange};
};

/// The state that a connection shares with its sessions and links.
struct Context : WireContext {
  Context(Services& shared, const tcp::SocketEvent& opened, SessionLink::Owner& owner)
      : WireContext(shared, opened, output, owner), services(shared) {}

  /// Returns true if transfers must wait until the socket has taken some output. Nothing else
  /// bounds the output of a pre-settled link.
  bool output_is_full() const { return output.unwritten_bytes() >= kMaxOutputAfterSession; }

  Services& services;
  FrameWriter output;
  /// The largest frame that the client accepts.
  std::uint32_t max_frame_bytes = 512;
  bool replacing_token = false;
  bool has_ignored_annotations = false;          // which is logged once
  std::map<std::uint64_t, Consumer*> consumers;  // by consumer number

  LinkQueue runnable;
  /// Management links run last, so that a request sees the effects of all earlier frames.
  LinkQueue runnable_last;
  LinkQueue awaiting_output;
  /// The links that wait for time to pass. They run again on the router's next timer tick.
  LinkQueue sleeping;
};

}  // namespace segue::router::amqp10
