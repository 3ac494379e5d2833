#include "common/routing/hash_exchange.h"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>

#include <fmt/format.h>
#include <algorithm>
#include <array>
#include <limits>
#include <optional>
#include <utility>

#include "common/base/bytes.h"
#include "common/base/checksum.h"
#include "common/routing/routing_budget.h"
#include "common/text/parse_integer.h"

namespace segue {

namespace {

constexpr std::uint64_t kProbes = 21;
constexpr std::uint32_t kPointsEach = 8;  // hash ring points per unit of binding weight
// The work of hashing and sorting a new point, and of a key's probes.
constexpr std::uint64_t kPointWork = 12;
constexpr std::uint64_t kProbesWork = 200;
constexpr const char* kHeader = "hash-header";
constexpr const char* kProperty = "hash-property";
constexpr std::array<std::string_view, 3> kProperties = {"message_id", "correlation_id",
                                                         "timestamp"};

std::optional<std::uint32_t> weight_of(std::string_view routing_key) {
  if (routing_key.starts_with('+')) routing_key.remove_prefix(1);
  const auto weight = parse_integer<std::uint32_t>(routing_key);
  return weight == 0U ? std::nullopt : weight;
}

/// Returns the hash ring position for one probe of a key. Each key is probed kProbes times.
///
/// Derives the position from the key's hash with SplitMix64. Rehashing the key with seeds 1, 2, ...
/// would give similar three-byte keys mostly the same positions. See Steele, Lea and Flood, "Fast
/// Splittable Pseudorandom Number Generators", 2014.
std::uint64_t probe_position(std::uint64_t hash, std::uint64_t probe) {
  std::uint64_t position = hash + probe * 0x9e3779b97f4a7c15;
  position = (position ^ (position >> 30)) * 0xbf58476d1ce4e5b9;
  position = (position ^ (position >> 27)) * 0x94d049bb133111eb;
  return position ^ (position >> 31);
}

/// Returns the argument's value, or null if it is missing or not a string.
const std::string* text_argument(const FieldValues& arguments, const char* name) {
  const auto given = arguments.find(name);
  if (given == arguments.end()) return nullptr;
  if (given->second.kind_case() != v1::FieldValue::kStringValue) return nullptr;
  return &given->second.string_value();
}

}  // namespace

Status HashExchange::check_arguments(const FieldValues& arguments) {
  const bool header = arguments.contains(kHeader);
  const bool property = arguments.contains(kProperty);
  if (header && property) {
    return Status(Code::kPreconditionFailed,
                  "give the argument 'hash-header' or 'hash-property', not both");
  }
  const std::string* const name = text_argument(arguments, kHeader);
  if (header && (name == nullptr || name->empty())) {
    return Status(Code::kPreconditionFailed, "argument 'hash-header' must be a header's name");
  }
  const std::string* const which = text_argument(arguments, kProperty);
  if (property && (which == nullptr || std::find(kProperties.begin(), kProperties.end(), *which) ==
                                           kProperties.end())) {
    return Status(Code::kPreconditionFailed,
                  "argument 'hash-property' must be 'message_id', 'correlation_id' or 'timestamp'");
  }
  return {};
}

Status HashExchange::check_binding(std::string_view routing_key) {
  if (weight_of(routing_key)) return {};
  return Status(Code::kPreconditionFailed,
                fmt::format("the binding key of an exchange of type 'x-consistent-hash' is a "
                            "weight, an integer between 1 and {}",
                            std::numeric_limits<std::uint32_t>::max()));
}

HashExchange::HashExchange(const FieldValues& arguments) {
  if (!check_arguments(arguments)) return;
  if (const std::string* const header = text_argument(arguments, kHeader)) {
    source_ = Source::kHeader;
    header_ = *header;
  } else if (const std::string* const property = text_argument(arguments, kProperty)) {
    source_ = *property == kProperties[0]   ? Source::kMessageId
              : *property == kProperties[1] ? Source::kCorrelationId
                                            : Source::kTimestamp;
  }
}

Status HashExchange::bind(const ExchangeBinding& binding) {
  const auto weight = weighted_ ? weight_of(binding.routing_key) : 1;
  if (!weight) return check_binding(binding.routing_key);
  if (!bindings_.try_emplace(binding.number, Binding{binding.target, *weight}).second) return {};
  Member& member = members_[binding.target];
  const std::uint64_t before = member.weight();
  member.name = binding.target_name;
  member.weights.insert(*weight);
  on_weight_changed(binding.target, before, member.weight());
  return {};
}

void HashExchange::unbind(BindingNumber number) {
  const auto removed = bindings_.extract(number);
  if (!removed) return;
  const Binding& binding = removed.mapped();
  Member& member = members_.at(binding.target);
  const std::uint64_t before = member.weight();
  member.weights.erase(member.weights.find(binding.weight));
  const std::uint64_t after = member.weight();
  if (after == 0) members_.erase(binding.target);
  on_weight_changed(binding.target, before, after);
}

void HashExchange::on_weight_changed(RouteTarget target, std::uint64_t before,
                                     std::uint64_t after) {
  total_weight_ = total_weight_ - before + after;
  if (before == after || ring_.empty()) return;
  changed_.insert(target);
  if (changed_.size() > members_.size()) drop_cache();
}

void HashExchange::drop_cache() {
  ring_ = std::vector<Point>();
  changed_.clear();
}

// Positions depend only on the targets' kinds, names and weights, so every router builds the same
// ring.
void HashExchange::add_points(RouteTarget target, const Member& member) {
  const std::uint64_t points =
      std::max<std::uint64_t>(1, member.weight() * kPointsEach >> halvings_);
  std::string text;
  for (std::uint32_t i = 0; i < points; ++i) {
    text.assign(1, target.is_queue() ? 'q' : 'x');
    append_le(text, i);
    text += member.name;
    ring_.push_back({xxh3_64(text), target});
  }
}

std::uint64_t HashExchange::compile() {
  int halvings = 0;
  while (total_weight_ > kMaxExactWeight << halvings) ++halvings;
  if (std::exchange(halvings_, halvings) != halvings) drop_cache();
  const bool from_scratch = ring_.empty();
  std::erase_if(ring_, [&](const Point& point) { return changed_.contains(point.target); });
  const std::size_t kept = ring_.size();
  ring_.reserve((total_weight_ * kPointsEach >> halvings) + members_.size());
  for (const auto& [target, member] : members_) {
    if (from_scratch || changed_.contains(target)) add_points(target, member);
  }
  changed_.clear();
  const auto added = ring_.begin() + static_cast<std::ptrdiff_t>(kept);
  std::sort(added, ring_.end());
  std::inplace_merge(ring_.begin(), added, ring_.end());
  return kept + members_.size() + kPointWork * (ring_.size() - kept);
}

std::string_view HashExchange::text_of(const RoutedMessage& message) {
  switch (source_) {
    case Source::kRoutingKey:
      return message.routing_key;
    case Source::kMessageId:
      return message.properties.message_id();
    case Source::kCorrelationId:
      return message.properties.correlation_id();
    case Source::kTimestamp:
      scratch_ = std::to_string(message.properties.timestamp_ms());
      return scratch_;
    case Source::kHeader:
      break;
  }
  const auto header = message.properties.headers().find(header_);
  scratch_.clear();
  if (header == message.properties.headers().end()) return scratch_;
  if (header->second.kind_case() == v1::FieldValue::kStringValue) {
    return header->second.string_value();
  }
  google::protobuf::io::StringOutputStream stream(&scratch_);
  google::protobuf::io::CodedOutputStream coded(&stream);
  coded.SetSerializationDeterministic(true);
  (void)header->second.SerializeToCodedStream(&coded);
  coded.Trim();
  return scratch_;
}

RouteTarget HashExchange::target_of(std::string_view text) const {
  std::uint64_t nearest = std::numeric_limits<std::uint64_t>::max();
  const Point* chosen = &ring_.front();
  const std::uint64_t hash = xxh3_64(text);
  for (std::uint64_t probe = 1; probe <= kProbes; ++probe) {
    const std::uint64_t position = probe_position(hash, probe);
    auto successor = std::lower_bound(
        ring_.begin(), ring_.end(), position,
        [](const Point& point, std::uint64_t wanted) { return point.position < wanted; });
    if (successor == ring_.end()) successor = ring_.begin();
    // Unsigned wraparound gives the right distance even across the end of the ring.
    const std::uint64_t distance = successor->position - position;
    if (distance >= nearest) continue;
    nearest = distance;
    chosen = &*successor;
  }
  return chosen->target;
}

std::uint64_t HashExchange::match_step(const RoutedMessage& message, std::size_t /*step*/,
                                       std::vector<RouteTarget>& targets) {
  if (members_.empty()) return 0;
  const std::uint64_t work = ring_.empty() || !changed_.empty() ? compile() : 0;
  const std::string_view text = text_of(message);
  targets.push_back(target_of(text));
  return work + kProbesWork + RoutingBudget::header_work(text.size());
}

}  // namespace segue
