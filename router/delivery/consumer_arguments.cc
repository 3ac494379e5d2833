#include "router/delivery/consumer_arguments.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <string_view>

#include "common/base/utf8.h"
#include "common/names/rabbitmq_names.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

constexpr std::size_t kMaxFilterBytes = 16 << 10;
constexpr std::size_t kMaxReaderBytes = 255;

Status invalid(std::string_view name, std::string_view requirement) {
  return Status(Code::kPreconditionFailed,
                fmt::format("consumer argument '{}' must be {}", name, requirement));
}

/// Like invalid(), with the cause from which other protocols word the error as RabbitMQ does.
Status invalid_for(const v1::QueueDefinition& queue, std::string_view name,
                   const v1::FieldValue& value, std::string_view requirement) {
  return with_cause(invalid(name, requirement), Cause::INVALID_ARGUMENT,
                    {"queue " + quoted_name(queue.name()), quoted_name(name), describe(value),
                     requirement, name == kStreamOffset ? queue_type(queue) : ""});
}

Status unknown(const v1::Consume& consume, const std::string& name) {
  if (consume.ignore_unknown_arguments()) return {};
  return Status(Code::kPreconditionFailed,
                fmt::format("unknown consumer argument {}; supported arguments are "
                            "x-consumer-timeout, x-priority, and for "
                            "a stream x-stream-offset, x-stream-filter, x-stream-match-unfiltered, "
                            "x-stream-automatic-offset-tracking",
                            in_quotes(name)));
}

Status read_start(const v1::FieldValue& value, std::int64_t now_ms, v1::StreamTerms& terms) {
  const std::string& text = value.string_value();
  if (value.has_int_value() || text == "first") {
    terms.set_offset(static_cast<std::uint64_t>(std::max<std::int64_t>(value.int_value(), 0)));
  } else if (value.has_timestamp_ms()) {
    terms.set_time_ms(value.timestamp_ms());
  } else if (const auto age_ms = parse_age(text)) {
    terms.set_time_ms(now_ms - *age_ms);
  } else if (text == "last") {
    terms.set_last(true);
  } else if (text != "next") {
    return invalid(kStreamOffset,
                   "'first', 'last', 'next', an integer, a timestamp or an age such as '1h'");
  }
  return {};
}

/// Returns false unless `value` is a string or an array of strings.
bool read_filters(const v1::FieldValue& value, v1::StreamTerms& terms) {
  const auto add = [&](const v1::FieldValue& filter) {
    terms.add_filters(filter.has_bytes_value() ? filter.bytes_value() : filter.string_value());
    return filter.has_string_value() || filter.has_bytes_value();
  };
  const bool valid =
      value.has_array_value() ? std::ranges::all_of(value.array_value().values(), add) : add(value);
  std::sort(terms.mutable_filters()->begin(), terms.mutable_filters()->end());
  return valid;
}

Status read_stream_argument(const v1::Consume& consume, const std::string& name,
                            const v1::FieldValue& value, std::int64_t now_ms,
                            v1::StreamTerms& terms) {
  if (name == kStreamOffset) return read_start(value, now_ms, terms);
  if (name == "x-stream-filter") {
    if (value.ByteSizeLong() <= kMaxFilterBytes && read_filters(value, terms)) return {};
    return invalid(name, "a string or an array of strings, of at most 16 KiB");
  }
  const bool tracks = name == "x-stream-automatic-offset-tracking";
  if (!tracks && name != "x-stream-match-unfiltered") return unknown(consume, name);
  if (!value.has_bool_value()) return invalid(name, "true or false");
  if (!tracks) {
    terms.set_match_unfiltered(value.bool_value());
  } else if (value.bool_value()) {
    const std::string& tag = consume.tag();
    if (tag.empty() || tag.size() > kMaxReaderBytes || tag.starts_with("amq.ctag-"))
      return invalid(name,
                     "used with a consumer tag of your own, under which the position is stored");
    terms.set_reader(tag);
  }
  return {};
}

Status check_stream_consumer(const v1::Consume& consume, const v1::QueueDefinition& stream) {
  const std::string object = "a consumer of stream " + in_quotes(stream.name());
  // Two of the errors begin with RabbitMQ's text.
  const std::string queue = fmt::format("stream queue {} in vhost {}", quoted_name(stream.name()),
                                        quoted_name(stream.vhost()));
  if (consume.is_worker_pool())
    return Status(Code::kPreconditionFailed,
                  object + " cannot retry a failed job; serve a queue, or consume the stream");
  if (consume.no_ack())
    return Status(Code::kNotImplemented, "automatic acknowledgement not supported by " + queue +
                                             "; turn off automatic acknowledgements");
  if (consume.prefetch_count() == 0)
    return Status(Code::kPreconditionFailed,
                  "consumer prefetch count is not set for " + queue + "; set one with basic.qos");
  if (consume.priority() != 0 || consume.arguments().contains("x-priority"))
    return Status(Code::kPreconditionFailed,
                  object + " receives every message, so it cannot have a priority");
  return {};
}

}  // namespace

Status read_consumer_arguments(const v1::Consume& consume, const v1::QueueDefinition& queue,
                               const Dialect& dialect, std::int64_t now_ms,
                               v1::Subscribe& subscription) {
  const bool stream = is_stream(queue);
  if (consume.displace() && (stream || is_partitioned(queue))) {
    return Status(Code::kPreconditionFailed,
                  fmt::format("a consumer cannot displace others from {} {}; use an ordinary queue",
                              stream ? "stream" : "partitioned queue", in_quotes(queue.name())));
  }
  if (stream) {
    SEGUE_RETURN_IF_ERROR(check_stream_consumer(consume, queue));
    subscription.mutable_stream();
  }
  for (const auto& [name, value] : consume.arguments()) {
    const std::int64_t number = value.int_value();
    if (stream && name.starts_with("x-stream-")) {
      SEGUE_RETURN_IF_ERROR(
          read_stream_argument(consume, name, value, now_ms, *subscription.mutable_stream()));
    } else if (name == kStreamOffset) {
      return invalid_for(queue, name, value, "left out, except for a stream");
    } else if (name == "x-consumer-timeout" && !dialect.timeout_only_on_queues) {
      if (number <= 0) return invalid(name, "a positive integer (milliseconds)");
      subscription.set_ack_timeout_ms(static_cast<std::uint64_t>(number));
    } else if (name == "x-priority") {
      const std::int64_t nearest = std::clamp<std::int64_t>(number, INT32_MIN, INT32_MAX);
      if (!value.has_int_value() || (nearest != number && !consume.ignore_unknown_arguments()))
        return invalid_for(queue, name, value, "a 32-bit integer");
      subscription.set_priority(static_cast<std::int32_t>(nearest));
    } else {
      SEGUE_RETURN_IF_ERROR(unknown(consume, name));
    }
  }
  return {};
}

bool drops_bursts(const v1::QueueDefinition& queue, const Policies& policies) {
  if (is_stream(queue)) return false;
  Policies::Matches matches;
  policies.match(policy_target(queue), queue.vhost(), queue.name(), matches);
  const v1::QueueDefinition effective = with_policies(queue, matches);
  const auto is_at_most = [&](const QueueArgument& limit, std::int64_t tight) {
    return number_of(effective, limit).value_or(INT64_MAX) <= tight;
  };
  // A burst could reach a short timeout in the client's buffer, although its jobs succeed.
  constexpr std::int64_t kShortTimeoutMs = 600'000;
  if (is_at_most(kConsumerTimeout, kShortTimeoutMs)) return false;
  constexpr std::int64_t kTightMessages = 100;
  constexpr std::int64_t kTightBytes = 100 << 10;
  constexpr std::int64_t kTightTtlMs = 10'000;
  const std::string overflow = text_of(effective, kOverflow);
  const bool drops_head = overflow != kRejectPublish && overflow != kRejectPublishDlx;
  return is_at_most(kMessageTtl, kTightTtlMs) ||
         (drops_head &&
          (is_at_most(kMaxLength, kTightMessages) || is_at_most(kMaxLengthBytes, kTightBytes)));
}

}  // namespace segue::router
