#include "cli/migration/broker.h"

#include <fnmatch.h>

#include <algorithm>

#include "cli/shovel/private_exchanges.h"
#include "common/base/utf8.h"

namespace segue::cli {

bool matches_any(const std::vector<std::string>& patterns, const std::string& name) {
  return std::ranges::any_of(patterns, [&](const std::string& pattern) {
    return ::fnmatch(pattern.c_str(), name.c_str(), 0) == 0;
  });
}

bool Selection::has_queue(const Definitions::Key& queue) const {
  return has_vhost(queue.first) && !queue.second.starts_with(kMirrorPrefix) &&
         (queue_patterns.empty() || matches_any(queue_patterns, queue.second));
}

void Selection::select_users(Definitions& definitions) const {
  if (vhosts.empty()) return;
  std::set<std::string> permitted;
  for (const auto& [key, permission] : definitions.permissions) permitted.insert(permission.user());
  std::erase_if(definitions.users, [&](const auto& user) {
    return !user.second.administrator() && !permitted.contains(user.first);
  });
}

void QueueState::add_consumer(const std::string& tag) {
  if (tag.starts_with(kMigrationTagPrefix)) return migration_tags.push_back(tag);
  ++consumers;
}

void BrokerView::set_private_exchanges_aside() {
  for (const auto& [key, exchange] : topology.exchanges) {
    if (is_private_exchange(key.second)) private_exchanges[key];
  }
  for (const v1::BindingDefinition& binding : topology.bindings) {
    if (is_private_exchange(binding.exchange()))
      private_exchanges[{binding.vhost(), binding.exchange()}] = binding.queue();
  }
  for (Definitions* definitions : {&document.definitions, &topology}) {
    std::erase_if(definitions->exchanges,
                  [](const auto& exchange) { return is_private_exchange(exchange.first.second); });
    std::erase_if(definitions->bindings,
                  [](const auto& binding) { return is_private_exchange(binding.exchange()); });
  }
}

const QueueState& BrokerView::state(const Definitions::Key& queue) const {
  static const QueueState kUnlisted;
  const auto found = queues.find(queue);
  return found == queues.end() ? kUnlisted : found->second;
}

std::string queue_label(const Definitions::Key& queue) {
  return "queue " + in_quotes(queue.second) +
         (queue.first == "/" ? "" : " of virtual host " + in_quotes(queue.first));
}

std::string binding_identity(const v1::BindingDefinition& binding) {
  return binding.DebugString();  // unlike the wire format, the text format sorts the arguments
}

}  // namespace segue::cli
