#include "common/names/mqtt_topics.h"

#include <algorithm>
#include <cstdint>
#include <vector>

#include "common/base/utf8.h"
#include "common/names/mqtt_names.h"

namespace segue {

namespace {

bool levels_match(std::string_view pattern, std::string_view name, char separator,
                  std::string_view wildcards) {
  for (;;) {
    const std::string_view wanted = pattern.substr(0, pattern.find(separator));
    const std::string_view level = name.substr(0, name.find(separator));
    if (wanted == "#") return true;
    const bool is_wildcard = wanted.size() == 1 && wildcards.find(wanted[0]) != wildcards.npos;
    if (!is_wildcard && wanted != level) return false;
    if (wanted.size() == pattern.size()) return level.size() == name.size();
    pattern.remove_prefix(wanted.size() + 1);
    if (level.size() == name.size()) return pattern == "#";  // which also matches its parent
    name.remove_prefix(level.size() + 1);
  }
}

std::vector<std::string_view> words_of_key(std::string_view key) {
  std::vector<std::string_view> words;
  for (std::size_t start = 0; start <= key.size(); start += words.back().size() + 1)
    words.push_back(key.substr(start, key.find('.', start) - start));
  return words;
}

}  // namespace

bool is_valid_filter(std::string_view filter) {
  if (is_shared_filter(filter)) {
    const std::size_t end = filter.find('/', kSharePrefix.size());
    const std::string_view group = filter.substr(0, end).substr(kSharePrefix.size());
    if (end == std::string_view::npos || !is_valid_topic(group)) return false;
    filter = without_group(filter);
  }
  for (std::size_t at = 0; at < filter.size(); ++at) {
    if (filter[at] != '+' && filter[at] != '#') continue;
    const bool starts_level = at == 0 || filter[at - 1] == '/';
    const bool ends_level = at + 1 == filter.size() || (filter[at] == '+' && filter[at + 1] == '/');
    if (!starts_level || !ends_level) return false;
  }
  return !filter.empty();
}

Status check_topic_filter(std::string_view filter) {
  if (is_valid_filter(filter) && !is_shared_filter(filter) && filter.size() <= kMaxTopicBytes &&
      is_utf8(filter))
    return {};
  return {Code::kPreconditionFailed,
          in_quotes(filter) +
              " is not a topic or a topic filter; it must have 1 to 255 bytes and no $share/ "
              "prefix, + must be a whole level, and # the whole last level"};
}

std::string_view without_group(std::string_view filter) {
  return is_shared_filter(filter) ? filter.substr(filter.find('/', kSharePrefix.size()) + 1)
                                  : filter;
}

std::string shared_queue_name(std::string_view filter) {
  return std::string(kMqttSharePrefix).append(filter.substr(kSharePrefix.size()));
}

bool filter_matches(std::string_view filter, std::string_view topic) {
  if (topic.starts_with('$') && !filter.starts_with('$')) return false;
  return levels_match(filter, topic, '/', "+");
}

bool key_matches(std::string_view binding_key, std::string_view routing_key) {
  return levels_match(binding_key, routing_key, '.', "*");
}

bool level_keys_match(std::string_view filter, std::string_view topic) {
  return levels_match(filter, topic, '/', "+*");
}

bool keys_overlap(std::string_view binding_key, std::string_view filter_key) {
  std::vector<std::string_view> wanted = words_of_key(filter_key);
  const bool is_open = wanted.back() == "#";
  if (is_open) wanted.pop_back();
  // reached[i] is true if the binding's words so far can match the first i of the filter's.
  std::vector<bool> reached(wanted.size() + 1);
  reached[0] = true;
  for (const std::string_view word : words_of_key(binding_key)) {
    if (is_open && reached.back()) return true;
    if (word == "#") {
      std::fill(std::find(reached.begin(), reached.end(), true), reached.end(), true);
      continue;
    }
    for (std::size_t i = wanted.size(); i > 0; --i)
      reached[i] = reached[i - 1] && (word == "*" || wanted[i - 1] == "*" || word == wanted[i - 1]);
    reached[0] = false;
  }
  return reached.back();
}

std::string topic_of_key(std::string_view key) {
  std::string topic(key.empty() || !is_utf8(key) || key.size() > UINT16_MAX ? "_" : key);
  std::ranges::replace(topic, '.', '/');
  std::ranges::replace_if(
      topic, [](char letter) { return letter == '+' || letter == '#' || letter == '\0'; }, '_');
  return topic;
}

std::string topic_of_message(std::string_view routing_key, std::string_view stored) {
  std::string topic(stored);
  const bool is_usable =
      is_valid_topic(topic) && topic.size() <= UINT16_MAX && topic.find('\0') == topic.npos &&
      is_utf8(topic) &&
      (routing_key_of_topic(topic) == routing_key || level_key_of_topic(topic) == routing_key);
  return is_usable ? topic : topic_of_key(routing_key);
}

}  // namespace segue
