#include "node/base/peer/local_links.h"

#include <algorithm>
#include <string_view>
#include <utility>

namespace segue::node {
namespace {

// Longer than a Listener's routes, so it cannot be the start of one.
constexpr std::string_view kLocalRoutePrefix = "in-memory";

bool is_local_route(const std::string& route) {
  return route.starts_with(kLocalRoutePrefix);
}

// Joins the bodies into one buffer, and shares a single large body instead of copying it. The
// result does not count against the sender's memory limit, so slow consumers cannot block the node.
SharedBytes pass_on(const std::vector<SharedBytes>& bodies) {
  if (is_one_large_body(bodies)) return bodies[0].uncharged();
  std::size_t size = 0;
  for (const SharedBytes& body : bodies) size += body.size();
  if (size == 0) return {};
  std::string joined;
  joined.reserve(size);
  for (const SharedBytes& body : bodies) joined += body.view();
  return SharedBytes::from(std::move(joined));
}

WireMessage serialized_message(std::string header, const std::vector<SharedBytes>& bodies) {
  return {{}, SharedBytes::from(std::move(header)), pass_on(bodies)};
}

template <typename Frame>
WireMessage parsed_message(Frame& frame, const std::vector<SharedBytes>& bodies) {
  WireMessage message{{}, {}, pass_on(bodies)};
  message.frame = std::make_shared<Frame>(std::move(frame));
  return message;
}

// Only the frames that each message needs skip serialization. Requests of other kinds have text
// that the node may store, and parsing checks that it can be read back after a restart.
bool is_frequent(const v1::PeerFrame& frame) {
  return frame.has_publishes() || frame.has_settles() ||
         (frame.has_queue_requests() &&
          std::ranges::all_of(frame.queue_requests().requests(), &v1::QueueRequest::has_get));
}

bool is_frequent(const v1::NodeFrame& frame) {
  return frame.has_deliveries() || frame.has_confirms() || frame.has_queue_replies();
}

bool take_first(std::deque<WireMessage>& messages, WireMessage& message) {
  if (messages.empty()) return false;
  message = std::move(messages.front());
  messages.pop_front();
  return true;
}

}  // namespace

class LocalLinks::Client final : public LinkTransport {
 public:
  explicit Client(LocalLinks& links) : links_(links) {}
  ~Client() override { close(/*deliver=*/true); }

  Status open() override {
    close(/*deliver=*/false);
    route_ = std::string(kLocalRoutePrefix) + std::to_string(++links_.connections_);
    links_.replies_[route_] = &replies_;
    return {};
  }
  // The node still reads the frames that were sent, and then learns that the connection has ended.
  void close(bool /*deliver*/) override {
    if (links_.replies_.erase(route_) == 0) return;
    replies_.clear();
    WireMessage notice;
    notice.disconnected = true;
    request(std::move(notice));
  }
  bool send(std::string header, const std::vector<SharedBytes>& bodies) override {
    return request(serialized_message(std::move(header), bodies));
  }
  bool send_frame(v1::PeerFrame& frame, const std::vector<SharedBytes>& bodies) override {
    return is_frequent(frame) ? request(parsed_message(frame, bodies))
                              : LinkTransport::send_frame(frame, bodies);
  }
  bool receive(WireMessage& message) override { return take_first(replies_, message); }
  std::string broken() override { return {}; }
  bool is_local() const override { return true; }
  std::uint64_t received_bytes() override { return links_.received_bytes(route_); }

 private:
  bool request(WireMessage message) {
    message.peer = route_;
    links_.requests_.push_back(std::move(message));
    return true;
  }

  LocalLinks& links_;
  std::string route_;
  std::deque<WireMessage> replies_;
};

std::unique_ptr<LinkTransport> LocalLinks::connect() {
  return std::make_unique<Client>(*this);
}

bool LocalLinks::has_replies() const {
  return std::ranges::any_of(replies_, [](const auto& entry) { return !entry.second->empty(); });
}

bool LocalLinks::reply(const std::string& route, WireMessage message) {
  const auto found = replies_.find(route);
  if (found != replies_.end()) found->second->push_back(std::move(message));
  // Like a Listener, report success until the node has read the peer's last acks and the notice.
  return true;
}

bool LocalLinks::send(const std::string& route, std::string header,
                      const std::vector<SharedBytes>& bodies) {
  if (!is_local_route(route)) return remote_.send(route, std::move(header), bodies);
  return reply(route, serialized_message(std::move(header), bodies));
}

bool LocalLinks::send_frame(const std::string& route, v1::NodeFrame& frame,
                            const std::vector<SharedBytes>& bodies) {
  return is_local_route(route) && is_frequent(frame)
             ? reply(route, parsed_message(frame, bodies))
             : ServerTransport::send_frame(route, frame, bodies);
}

bool LocalLinks::receive(WireMessage& message) {
  // Local and remote peers take turns, so that neither can starve the other.
  const bool tries_remote = std::exchange(remote_is_next_, false) || requests_.empty();
  if (tries_remote && remote_.receive(message)) return true;
  remote_is_next_ = take_first(requests_, message);
  return remote_is_next_;
}

// A local peer cannot fail by itself. Its count always grows, so that a long loop iteration does
// not make either end drop the link for silence. See Link::watch_bytes().
std::uint64_t LocalLinks::received_bytes(const std::string& route) {
  return is_local_route(route) ? ++received_bytes_ : remote_.received_bytes(route);
}

void LocalLinks::set_logged_in(const std::string& route, bool logged_in) {
  if (!is_local_route(route)) remote_.set_logged_in(route, logged_in);
}

}  // namespace segue::node
