#include "router/api/listing.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <span>
#include <utility>

namespace segue::router::api {

namespace {

constexpr std::uint64_t kMaxPageSize = 500;
constexpr std::uint64_t kMaxPageNumber = 1'000'000'000;
constexpr std::size_t kMaxColumns = 100;
// Limits how long a filter occupies a worker thread. An ordinary one takes 1 us per name.
constexpr std::chrono::seconds kMaxMatchingTime{2};

/// Returns the member at a dotted path, or null.
const JsonValue* find_path(const JsonValue& object, std::string_view path) {
  const JsonValue* value = &object;
  for (const std::string_view name : split(path, '.')) {
    if (value != nullptr) value = find_member(*value, name);
  }
  return value;
}

/// Returns the end of the member that starts at `at` in an object from a JsonWriter.
std::size_t member_end(std::string_view object, std::size_t at) {
  for (int depth = 0; at < object.size(); ++at) {
    const char next = object[at];
    if (next == '"') {
      for (++at; at < object.size() && object[at] != '"'; ++at) at += object[at] == '\\' ? 1 : 0;
    } else if (next == '{' || next == '[') {
      ++depth;
    } else if (next == '}' || next == ']' ? depth-- == 0 : next == ',' && depth == 0) {
      break;
    }
  }
  return at;
}

/// Returns an object with only the members of `row` in which the dotted `paths` start. Parsing the
/// entire row would take longer than writing it did.
std::string members_of(std::string_view row, std::span<const std::string> paths) {
  std::string object = "{";
  for (std::size_t at = 1, end = 0; at + 1 < row.size(); at = end + 1) {
    end = member_end(row, at);
    const std::string_view name = row.substr(at + 1, row.find('"', at + 1) - at - 1);
    const auto starts_here = [name](std::string_view path) {
      return path.starts_with(name) && (path.size() == name.size() || path[name.size()] == '.');
    };
    if (std::ranges::any_of(paths, starts_here))
      object.append(object.size() > 1 ? "," : "").append(row.substr(at, end - at));
  }
  return object + '}';
}

/// Orders numbers and booleans by value, and strings as text.
using SortKey = std::pair<double, std::string>;

SortKey sort_key(const std::string& row, const std::string& path) {
  if (path.empty()) return {};
  const auto object = JsonValue::parse(members_of(row, {&path, 1}), nullptr, false);
  const JsonValue* const value = find_path(object, path);
  if (value == nullptr) return {};
  if (value->is_number()) return {value->get<double>(), ""};
  return {0, value->is_string() ? *as_string(*value) : value->dump()};
}

}  // namespace

Result<ListOptions> ListOptions::of(const Call& call) {
  ListOptions options;
  options.name_ = lower_case(call.query("name"));
  if (call.flag("use_regex")) {
    const auto pattern = Pattern::compile("(?i)" + call.query("name"));
    if (!pattern) return bad_request("the name pattern: " + pattern.status().message());
    options.pattern_ = *pattern;
  }
  options.sort_ = call.query("sort");
  options.reversed_ = call.flag("sort_reverse");
  const std::string columns = call.query("columns");
  for (const std::string_view column : split(columns, ',')) {
    if (!column.empty()) options.columns_.emplace_back(column);
  }
  if (options.columns_.size() > kMaxColumns) {
    return bad_request(fmt::format("columns lists more than {} fields", kMaxColumns));
  }
  if (call.query("page").empty()) return options;
  SEGUE_ASSIGN_OR_RETURN(page, call.number("page", 1));
  SEGUE_ASSIGN_OR_RETURN(page_size, call.number("page_size", 100));
  if (page == 0 || page > kMaxPageNumber || page_size == 0 || page_size > kMaxPageSize) {
    return bad_request(
        fmt::format("page counts from 1, and page_size must be from 1 to {}", kMaxPageSize));
  }
  options.page_ = page;
  options.page_size_ = page_size;
  return options;
}

Result<bool> ListOptions::matches(std::string_view name) {
  if (!pattern_) return name_.empty() || lower_case(name).find(name_) != std::string::npos;
  const SystemClock clock;
  const TimePoint start = clock.now();
  const Pattern::Match match = pattern_->match(name);
  matching_time_ += clock.now() - start;
  if (match == Pattern::Match::kUndecided) {
    return bad_request("the name pattern reached the backtracking limit; simplify it");
  }
  if (matching_time_ > kMaxMatchingTime) {
    return bad_request(fmt::format("the name pattern takes more than {} s; simplify it",
                                   kMaxMatchingTime.count()));
  }
  return match == Pattern::Match::kYes;
}

std::string ListOptions::project(std::string row) const {
  if (columns_.empty()) return row;
  row = members_of(row, columns_);
  const auto is_nested = [](const std::string& column) { return column.find('.') != column.npos; };
  if (std::ranges::none_of(columns_, is_nested)) return row;
  const auto object = JsonValue::parse(row, nullptr, false);
  JsonValue projected = JsonValue::object();
  for (const std::string& column : columns_) {
    const JsonValue* const value = find_path(object, column);
    if (value == nullptr) continue;
    JsonValue* target = &projected;
    for (const std::string_view name : split(column, '.')) target = &(*target)[std::string(name)];
    *target = *value;
  }
  return projected.dump();
}

http::Response ListOptions::respond(std::vector<std::string> rows, std::size_t total,
                                    std::size_t matching) const {
  std::string body = "[";
  if (page_ != 0) {
    body = fmt::format(R"({{"total_count":{},"filtered_count":{},"item_count":{},"page":{},)"
                       R"("page_size":{},"page_count":{},"items":[)",
                       total, matching, rows.size(), page_, page_size_,
                       (matching + page_size_ - 1) / page_size_);
  }
  std::size_t bytes = body.size() + 2;
  for (const std::string& row : rows) bytes += row.size() + 1;
  body.reserve(bytes);
  for (const std::string& row : rows) body.append(&row == rows.data() ? "" : ",").append(row);
  body += page_ == 0 ? "]" : "]}";
  return {200, std::move(body)};
}

Reply list(Call& call, const std::function<Status(const AddRow&)>& fill) {
  SEGUE_ASSIGN_OR_RETURN(options, ListOptions::of(call));
  const bool reordered = !options.sort().empty() || options.reversed();
  std::vector<std::pair<SortKey, std::string>> kept;
  std::size_t total = 0;
  std::size_t matching = 0;
  const AddRow add = [&](std::string_view name, std::string row) {
    ++total;
    const Result<bool> matches = options.matches(name);
    if (!matches || !*matches) return matches.status();
    const std::size_t position = matching++;
    if (!reordered && (position < options.first() || position >= options.end())) return Status();
    SortKey key = sort_key(row, options.sort());
    const auto& added = kept.emplace_back(std::move(key), options.project(std::move(row)));
    return call.memory.add(2 * (sizeof added + added.second.size()) + added.first.second.size());
  };
  SEGUE_RETURN_IF_ERROR(fill(add));
  std::stable_sort(kept.begin(), kept.end(),
                   [](const auto& a, const auto& b) { return a.first < b.first; });
  if (options.reversed()) std::ranges::reverse(kept);
  std::vector<std::string> rows;
  const std::size_t end = std::min(options.end(), kept.size());
  for (std::size_t i = reordered ? options.first() : 0; i < end; ++i) {
    rows.push_back(std::move(kept[i].second));
  }
  return options.respond(std::move(rows), total, matching);
}

Reply single(Call& call, const Status& missing, const std::function<Status(const AddRow&)>& fill) {
  SEGUE_ASSIGN_OR_RETURN(options, ListOptions::of(call));
  std::string found;
  const AddRow add = [&](std::string_view, std::string row) {
    if (found.empty()) found = options.project(std::move(row));
    return call.memory.add(found.size());
  };
  SEGUE_RETURN_IF_ERROR(fill(add));
  if (found.empty()) return missing;
  return http::Response{200, std::move(found)};
}

}  // namespace segue::router::api
