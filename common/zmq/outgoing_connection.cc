#include "common/zmq/outgoing_connection.h"

#include <fmt/format.h>
#include <algorithm>
#include <utility>

#include "common/process/descriptor_limit.h"

namespace segue {

namespace {

// Maximum number of frames buffered during a DNS lookup. A few are enough, because callers send
// only a handshake frame until the peer replies.
constexpr std::size_t kMaxPendingFrames = 16;
// Maximum concurrent resolver threads per name.
constexpr std::size_t kMaxLookups = 4;
// A socket, its two monitor sockets, the connection itself and a Wakeup.
constexpr int kDescriptorsPerConnection = 5;

}  // namespace

OutgoingConnection::OutgoingConnection(ZmqContext& context, Poller& poller,
                                       ZmqSocket::Options options, NameLookup::Resolver resolver)
    : context_(context),
      poller_(poller),
      options_(std::move(options)),
      resolver_(std::move(resolver)) {}

OutgoingConnection::~OutgoingConnection() {
  close(std::chrono::milliseconds(0));
}

Status OutgoingConnection::open(const std::string& endpoint) {
  close(std::chrono::milliseconds(0));
  endpoint_ = endpoint;
  if (const Status created = create_socket(); !created.is_ok()) {
    fail(created.message());
    return Status::ok();
  }
  name_ = name_in_endpoint(endpoint);
  if (name_.empty()) return connect(endpoint);
  poller_.add_fd(looked_up_->fd());
  progress();
  if (name_.empty()) return Status::ok();
  std::vector<std::shared_ptr<const NameLookup>>& lookups = lookups_[name_];
  const bool silent = !lookups.empty();
  if (lookups.size() < kMaxLookups) {
    lookups.push_back(NameLookup::start(name_, resolver_, looked_up_));
  }
  if (const auto known = known_.find(name_); silent && known != known_.end()) {
    use(known->second);
  }
  return Status::ok();
}

Status OutgoingConnection::create_socket() {
  SEGUE_RETURN_IF_ERROR(check_free_descriptors(kDescriptorsPerConnection));
  if (looked_up_ == nullptr) looked_up_ = Wakeup::create();
  if (looked_up_ == nullptr) return out_of_descriptors();
  ZmqSocket::Options options = options_;
  options.watch = true;
  if (const std::vector<std::string>& keys = options_.curve.peer_keys; !keys.empty()) {
    options.curve.peer_keys = {keys[failed_handshakes_[endpoint_] % keys.size()]};
  }
  SEGUE_ASSIGN_OR_RETURN(socket, ZmqSocket::create(context_, ZmqSocket::Kind::kDealer, options));
  socket_ = std::move(socket);
  poller_.add(*socket_);
  return Status::ok();
}

void OutgoingConnection::use(const std::vector<std::string>& addresses) {
  const auto first = static_cast<std::ptrdiff_t>(attempts_[name_]++ % addresses.size());
  name_.clear();
  poller_.remove_fd(looked_up_->fd());
  untried_ = addresses;
  std::rotate(untried_.begin(), untried_.begin() + first, untried_.end());
  try_next_address();
}

void OutgoingConnection::try_next_address() {
  const Status connected = socket_->connect(endpoint_at(endpoint_, untried_.front()));
  untried_.erase(untried_.begin());
  if (!connected.is_ok()) return fail_lookup(name_in_endpoint(endpoint_), connected);
  for (const PendingFrame& frame : pending_)
    (void)socket_->send({}, frame.header, frame.bodies, frame.with_bodies);
  if (untried_.empty()) pending_.clear();
}

void OutgoingConnection::fail_lookup(const std::string& name, const Status& why) {
  fail(fmt::format("the name '{}' was not found: {}", name, why.message()));
}

void OutgoingConnection::fail(std::string reason) {
  local_error_ = std::move(reason);
  failure_ = ZmqSocket::Failure::kRefused;
  // Wake the event loop, so that it notices the error. It may already have checked failure() in
  // this iteration and be about to sleep.
  poller_.wake_within(Duration::zero());
}

Status OutgoingConnection::connect(const std::string& endpoint) {
  Status connected = socket_->connect(endpoint);
  if (!connected.is_ok()) close(std::chrono::milliseconds(0));
  return connected;
}

void OutgoingConnection::close(std::chrono::milliseconds linger) {
  local_error_.clear();
  failure_ = ZmqSocket::Failure::kNone;
  untried_.clear();
  pending_.clear();
  if (!socket_.has_value()) return;
  poller_.remove(*socket_);
  poller_.remove_fd(looked_up_->fd());
  socket_->set_linger(linger);
  socket_.reset();
  name_.clear();
  connected_.reset();
  established_ = false;
}

void OutgoingConnection::progress() {
  if (name_.empty()) return;
  looked_up_->clear();
  const NameLookup* answer = answered();
  if (answer == nullptr) return;
  const Result<std::vector<std::string>> found = answer->addresses();
  lookups_.erase(name_);
  if (found.is_ok()) {
    known_[name_] = *found;
    use(*found);
    return;
  }
  poller_.remove_fd(looked_up_->fd());
  fail_lookup(std::exchange(name_, {}), found.status());
}

const NameLookup* OutgoingConnection::answered() const {
  const auto lookups = lookups_.find(name_);
  if (lookups == lookups_.end()) return nullptr;
  for (const auto& lookup : lookups->second) {
    if (lookup->is_done() && lookup->addresses().is_ok()) return lookup.get();
  }
  const NameLookup* newest = lookups->second.back().get();
  return newest->is_done() ? newest : nullptr;
}

bool OutgoingConnection::send(std::string header, const std::vector<SharedBytes>& bodies,
                              bool with_bodies) {
  if (!socket_.has_value() || !local_error_.empty()) return false;
  progress();
  if (name_.empty()) {
    if (pending_.size() >= kMaxPendingFrames) untried_.clear();
    if (!untried_.empty()) pending_.push_back({header, bodies, with_bodies});
    return socket_->send({}, std::move(header), bodies, with_bodies);
  }
  if (pending_.size() >= kMaxPendingFrames) return false;
  pending_.push_back({std::move(header), bodies, with_bodies});
  return true;
}

bool OutgoingConnection::receive(WireMessage& message) {
  if (!socket_.has_value()) return false;
  progress();
  return socket_->receive(message);
}

ZmqSocket::Failure OutgoingConnection::failure() {
  if (!socket_.has_value()) return failure_;
  progress();
  while (const auto event = socket_ ? socket_->next_event() : std::nullopt) on_event(*event);
  return failure_;
}

void OutgoingConnection::on_event(const ZmqSocket::Event& event) {
  using Failure = ZmqSocket::Failure;
  // ZeroMQ keeps reconnecting after a failure. Later events must not hide the original cause.
  if (failure_ != Failure::kNone && failure_ != Failure::kRefused) return;
  switch (event.type) {
    case ZmqSocket::Event::Type::kConnected:
      connected_.emplace(event.descriptor);
      untried_.clear();
      pending_.clear();
      break;
    case ZmqSocket::Event::Type::kConnectFailed:
      if (untried_.empty()) {
        failure_ = Failure::kRefused;
        break;
      }
      // ZeroMQ would retry the same address, and keep the frames for it.
      poller_.remove(*socket_);
      socket_->set_linger(std::chrono::milliseconds(0));
      socket_.reset();
      if (const Status created = create_socket(); !created.is_ok()) return fail(created.message());
      try_next_address();
      break;
    case ZmqSocket::Event::Type::kHandshakeSucceeded:
      established_ = true;
      break;
    case ZmqSocket::Event::Type::kHandshakeFailed:
      failure_ = Failure::kHandshake;
      ++failed_handshakes_[endpoint_];
      break;
    case ZmqSocket::Event::Type::kDisconnected:
      failure_ = options_.detect_other_protocols && !established_ ? Failure::kOtherProtocol
                                                                  : Failure::kLost;
      break;
  }
}

}  // namespace segue
