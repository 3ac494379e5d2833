#include "router/protocols/amqp10/sources.h"

#include <algorithm>

#include "common/names/rabbitmq_names.h"
#include "router/base/errors.h"
#include "router/protocols/amqp10/errors.h"

namespace segue::router::amqp10 {

namespace {

// The positions of a source's fields.
constexpr std::size_t kDistributionMode = 6;
constexpr std::size_t kFilters = 7;

constexpr std::pair<std::string_view, std::string_view> kArgumentsOfFilters[] = {
    {"rabbitmq:stream-offset-spec", kStreamOffset},
    {"rabbitmq:stream-filter", "x-stream-filter"},
    {"rabbitmq:stream-match-unfiltered", "x-stream-match-unfiltered"},
};

}  // namespace

bool wants_reply_queue(const Attach& attach) {
  return attach.is_dynamic && attach.wants("rabbitmq:volatile-queue");
}

Status read_source_options(const Attach& attach, bool is_stream, v1::Consume& consume) {
  Composite source(attach.node);
  if (source.bytes(kDistributionMode) == "copy" && !is_stream)
    return unsupported("queue browsers", "use a stream, or `segue peek`");
  auto& arguments = *consume.mutable_arguments();
  if (const Value priority = attach.properties.find("rabbitmq:priority"); !priority.is_null()) {
    if (!priority.is_integer())
      return Status(kInvalidField, "the link property rabbitmq:priority must be an integer");
    arguments["x-priority"] = to_field(priority);
  }
  for (auto filters = source.expect(kFilters, Value::Type::kMap).elements(); !filters.at_end();) {
    const Value key = filters.next();
    const Value filter = filters.next();
    if (filter.is_null()) continue;
    const auto* const known = std::ranges::find_if(kArgumentsOfFilters, [&](const auto& entry) {
      return entry.first == key.bytes() || entry.first == filter.descriptor_name();
    });
    if (known == std::end(kArgumentsOfFilters)) {
      return unsupported(
          "SQL filters, selectors and property filters, such as " + in_quotes(key.bytes()) + ",",
          "route with an exchange, or use rabbitmq:stream-filter");
    }
    if (is_stream) arguments[std::string(known->second)] = to_field(filter);
  }
  return source.ok() ? Status() : malformed("source");
}

}  // namespace segue::router::amqp10
