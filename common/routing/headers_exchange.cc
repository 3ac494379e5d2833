#include "common/routing/headers_exchange.h"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>

#include <algorithm>
#include <limits>
#include <optional>
#include <utility>

#include "common/base/bytes.h"
#include "common/routing/routing_budget.h"

namespace segue {

namespace {

constexpr std::string_view kMatch = "x-match";
constexpr std::uint64_t kConditionWork = 5;

struct MatchMode {
  bool all = true;
  bool with_x = false;
};

/// Parses x-match. Returns nullopt if it is invalid.
std::optional<MatchMode> mode_of(const FieldValues& arguments) {
  const auto given = arguments.find(std::string(kMatch));
  if (given == arguments.end()) return MatchMode{};
  if (given->second.kind_case() != v1::FieldValue::kStringValue) return std::nullopt;
  const std::string& text = given->second.string_value();
  if (text == "all") return MatchMode{true, false};
  if (text == "any") return MatchMode{false, false};
  if (text == "all-with-x") return MatchMode{true, true};
  if (text == "any-with-x") return MatchMode{false, true};
  return std::nullopt;
}

bool is_void(const v1::FieldValue& value) {
  return value.kind_case() == v1::FieldValue::KIND_NOT_SET;
}

/// Sets `key` to the condition that the header `name` equals `value`, or exists if `value` is void.
void set_condition_key(std::string& key, std::string_view name, const v1::FieldValue& value) {
  key.clear();
  append_le(key, static_cast<std::uint32_t>(name.size()));
  key += name;
  if (value.has_string_value() || value.has_bytes_value()) {
    key.append("s").append(value.string_value()).append(value.bytes_value());
  } else if (value.has_int_value() || value.has_timestamp_ms()) {
    key += value.has_int_value() ? 'i' : 't';
    append_le(key, static_cast<std::uint64_t>(value.int_value() + value.timestamp_ms()));
  } else if (!is_void(value)) {
    key += 'p';
    google::protobuf::io::StringOutputStream stream(&key);
    google::protobuf::io::CodedOutputStream coded(&stream);
    coded.SetSerializationDeterministic(true);
    (void)value.SerializeToCodedStream(&coded);
  }
}

/// Returns the argument of another type that a header also matches, or a void value. RabbitMQ
/// compares a timestamp header as milliseconds, and a timestamp argument as seconds.
v1::FieldValue equivalent_argument(const v1::FieldValue& header) {
  constexpr std::int64_t kMaxSeconds = std::numeric_limits<std::int64_t>::max() / 1000;
  v1::FieldValue argument;
  if (header.has_timestamp_ms()) argument.set_int_value(header.timestamp_ms());
  if (header.has_int_value() && header.int_value() >= 0 && header.int_value() <= kMaxSeconds) {
    argument.set_timestamp_ms(header.int_value() * 1000);
  }
  return argument;
}

}  // namespace

Status HeadersExchange::check(const FieldValues& arguments) {
  if (mode_of(arguments)) return {};
  return Status(Code::kPreconditionFailed,
                "argument 'x-match' must be 'all', 'any', 'all-with-x' or 'any-with-x'");
}

Status HeadersExchange::bind(const ExchangeBinding& binding) {
  if (bindings_.contains(binding.number)) return {};
  const auto mode = mode_of(binding.arguments);
  if (!mode) return check(binding.arguments);
  Binding& added =
      bindings_.emplace(binding.number, Binding{binding.target, mode->all, {}}).first->second;
  // Index an x-match=all binding under the condition with the fewest bindings so far. On a tie,
  // prefer one that requires a specific header value, since fewer messages satisfy it.
  Condition* rarest = nullptr;
  std::pair<std::size_t, bool> lowest_rank;
  std::string key;
  for (const auto& [name, value] : binding.arguments) {
    if (name == kMatch || (!mode->with_x && name.starts_with("x-"))) continue;
    set_condition_key(key, name, value);
    Condition& condition =
        added.conditions.emplace_back(&*conditions_.try_emplace(key).first)->second;
    ++condition.uses;
    const std::pair rank(condition.indexed.size(), is_void(value));
    if (!added.all) {
      condition.indexed.insert(&added);
    } else if (rarest == nullptr || rank < lowest_rank) {
      rarest = &condition;
      lowest_rank = rank;
    }
  }
  if (rarest != nullptr) rarest->indexed.insert(&added);
  if (added.all && added.conditions.empty()) unconditional_.add(added.target);
  return {};
}

void HeadersExchange::unbind(BindingNumber number) {
  const auto found = bindings_.find(number);
  if (found == bindings_.end()) return;
  const Binding& binding = found->second;
  if (binding.all && binding.conditions.empty()) unconditional_.remove(binding.target);
  for (Conditions::value_type* condition : binding.conditions) {
    condition->second.indexed.erase(&binding);
    if (--condition->second.uses == 0) conditions_.erase(conditions_.find(condition->first));
  }
  bindings_.erase(found);
}

std::uint64_t HeadersExchange::match_step(const RoutedMessage& message, std::size_t /*step*/,
                                          std::vector<RouteTarget>& targets) {
  unconditional_.append_to(targets);
  ++matches_;
  std::uint64_t work = 0;
  std::vector<const Condition*> met;
  std::string key;
  const auto look_up = [&](std::string_view name, const v1::FieldValue& value) {
    set_condition_key(key, name, value);
    work += RoutingBudget::header_work(key.size());
    const auto found = conditions_.find(key);
    if (found == conditions_.end()) return;
    found->second.met_at = matches_;
    met.push_back(&found->second);
  };
  for (const auto& [name, value] : message.properties.headers()) {
    look_up(name, v1::FieldValue::default_instance());
    if (!is_void(value)) look_up(name, value);
    if (const v1::FieldValue other = equivalent_argument(value); !is_void(other)) {
      look_up(name, other);
    }
  }
  const auto is_met = [&](const Conditions::value_type* condition) {
    work += kConditionWork;
    return condition->second.met_at == matches_;
  };
  for (const Condition* condition : met) {
    for (const Binding* binding : condition->indexed) {
      work += kConditionWork;
      // An x-match=any binding is indexed under each of its conditions.
      if (std::exchange(binding->tried_at, matches_) == matches_) continue;
      if (!binding->all || std::ranges::all_of(binding->conditions, is_met)) {
        targets.push_back(binding->target);
      }
    }
  }
  return work;
}

}  // namespace segue
