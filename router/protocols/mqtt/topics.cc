#include "router/protocols/mqtt/topics.h"

namespace segue::router::mqtt {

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

}  // namespace

bool is_valid_filter(std::string_view filter) {
  if (is_shared(filter)) {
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

std::string_view without_group(std::string_view filter) {
  return is_shared(filter) ? filter.substr(filter.find('/', kSharePrefix.size()) + 1) : filter;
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

}  // namespace segue::router::mqtt
