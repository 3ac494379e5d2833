#include "cli/shovel/private_exchanges.h"

#include <fmt/format.h>

#include <utility>

#include "common/base/checksum.h"
#include "common/base/utf8.h"

namespace segue::cli {

namespace {

// Subscribers' queues come and go, so the results of old declares must not accumulate.
constexpr std::size_t kMaxKnownExchanges = 100'000;
constexpr Duration kMissingQueueBackoff = std::chrono::milliseconds(500);
// A refused declare is retried after this time, because the user may have gained the permission.
constexpr Duration kRefusalBackoff = std::chrono::seconds(5);

/// Returns true for the reply codes ACCESS_REFUSED, RESOURCE_LOCKED and PRECONDITION_FAILED.
bool is_lasting_refusal(std::uint64_t code) {
  return code == 403 || code == 405 || code == 406;
}

}  // namespace

std::string private_exchange_name(const std::string& queue, const std::string& exchange) {
  std::string name = fmt::format("{}{}{}", queue, kPrivateExchangeInfix, exchange);
  // Clients may not declare an exchange that starts like the name of a server-named queue.
  if (name.size() <= UINT8_MAX && !name.starts_with("amq.")) return name;
  name = fmt::format("{:016x}{}", xxh3_64(queue), kPrivateExchangeInfix);
  return name.size() + exchange.size() <= UINT8_MAX ? name + exchange : name;
}

bool is_private_exchange(std::string_view exchange) {
  return exchange.find(kPrivateExchangeInfix) != std::string_view::npos;
}

std::string original_exchange(const std::string& exchange) {
  const std::size_t infix = exchange.rfind(kPrivateExchangeInfix);
  if (infix == std::string::npos) return exchange;
  return exchange.substr(infix + kPrivateExchangeInfix.size());
}

void PrivateExchanges::set_link(AmqpLink* link) {
  link_ = link;
  is_open_ = false;
  declaring_.reset();
  known_.clear();
}

PrivateExchanges::State PrivateExchanges::prepare(const std::string& name, const std::string& queue,
                                                  TimePoint now) {
  if (const auto found = known_.find(name); found != known_.end()) {
    Known& known = found->second;
    if (now < known.valid_until) {
      if (known.state == State::kBound) known.valid_until = now + kMaxIdleTime;
      return known.state;
    }
  }
  if (!std::exchange(is_open_, true)) link_->open_channel(kChannel);
  // Check the queue first. If it is missing or exclusive, the broker closes the channel, so the
  // declare that follows does not create an unused exchange.
  link_->count(kChannel, queue);
  link_->bind_fanout(kChannel, name, queue);
  declaring_ = {name, queue};
  return State::kDeclaring;
}

void PrivateExchanges::on_event(const AmqpLink::Event& event, TimePoint now) {
  using enum AmqpLink::Event::Type;
  if (event.type == kClosed) is_open_ = false;
  if (!declaring_ || (event.type != kBound && event.type != kClosed)) return;
  const Declare declare = *std::exchange(declaring_, std::nullopt);
  if (known_.size() >= kMaxKnownExchanges) known_.clear();
  Known& known = known_[declare.exchange];
  if (event.type == kBound) {
    known = {State::kBound, now + kMaxIdleTime};
  } else if (!is_lasting_refusal(event.number)) {
    known = {State::kNoQueue, now + kMissingQueueBackoff};
  } else {
    const bool is_reported = known.state == State::kRefused;
    known = {State::kRefused, now + kRefusalBackoff};
    if (is_reported) return;
    log_(fmt::format(
        "warning: the messages for queue {} go through the default exchange and lose their routing "
        "keys, because the destination refused to bind the exchange {}: {}",
        in_quotes(declare.queue), in_quotes(declare.exchange), event.reason));
  }
}

}  // namespace segue::cli
