// Policies in the model (rule 34 of docs/reference/semantics/).

#include <algorithm>
#include <regex>

#include "tests/conformance/model.h"

namespace segue::conformance {
namespace {

const std::set<std::string>& limits() {
  static const std::set<std::string> kLimits = {"max-length",     "max-length-bytes",
                                                "message-ttl",    "expires",
                                                "delivery-limit", "consumer-timeout"};
  return kLimits;
}

bool is_valid(const SetPolicy& policy) {
  for (const auto& [key, value] : policy.definition) {
    if (key == "alternate-exchange") {
      if (value.as<std::string>() == nullptr) return false;
      continue;
    }
    // Validate each setting separately. Supply any setting that it depends on, because another
    // policy or the queue's arguments may provide that one.
    Table alone = {{"x-" + key, value}};
    if (key == "dead-letter-routing-key") alone["x-dead-letter-exchange"] = "";
    if (key == "deduplication-max") alone["x-deduplication-window"] = 1;
    if (!valid_queue_arguments(alone) || !can_change("x-" + key)) return false;
  }
  return true;
}

}  // namespace

std::optional<Outcome> Model::perform(const SetPolicy& op) {
  if (!is_valid(op)) return Outcome{{ErrorCode::kPreconditionFailed}, {}, {}};
  policies_.insert_or_assign(op.name, op);
  return Outcome{};
}

std::optional<Outcome> Model::perform(const DeletePolicy& op) {
  if (policies_.erase(op.name) == 0) return std::nullopt;
  return Outcome{};
}

Table Model::policy_settings(const std::string& name, const std::string& kind) const {
  std::vector<const SetPolicy*> all;  // the matching policies, collected in name order
  for (const auto& [policy_name, policy] : policies_) {
    const bool matches =
        std::regex_search(name, std::regex(policy.pattern), std::regex_constants::match_continuous);
    if (matches && (policy.apply_to == "all" || policy.apply_to == kind)) all.push_back(&policy);
  }
  std::stable_sort(all.begin(), all.end(), [](const auto* one, const auto* other) {
    return one->priority > other->priority;
  });
  Table settings;
  for (const SetPolicy* policy : all) {
    // The model has only classic queues, which pass over a policy with a key of quorum queues.
    if (kind == "queues" && !policy->inherit && policy->definition.contains("delivery-limit"))
      continue;
    for (const auto& [key, value] : policy->definition) settings.try_emplace(key, value);
    if (!policy->inherit) break;
  }
  return settings;
}

void Model::apply_policies() {
  changed_.clear();
  for (auto& [name, queue] : queues_) {
    Table effective = queue.declared.arguments;
    for (const auto& [key, value] : policy_settings(name, "queues")) {
      if (key == "alternate-exchange") continue;
      const auto [own, inserted] = effective.try_emplace("x-" + key, value);
      if (inserted) continue;
      if (bug_ == InjectedBug::kPoliciesOverrideArguments) own->second = value;
      if (!limits().contains(key)) continue;
      if (*value.as<std::int64_t>() < *own->second.as<std::int64_t>()) own->second = value;
    }
    if (!effective.contains("x-dead-letter-exchange")) effective.erase("x-dead-letter-routing-key");
    if (effective != queue.effective) changed_.insert(name);
    queue.effective = std::move(effective);
    queue.trim_window();
  }
  std::map<std::string, std::string> alternates;
  for (const auto& [name, exchange] : topology_.exchanges()) {
    const Table settings = policy_settings(name, "exchanges");
    const auto found = settings.find("alternate-exchange");
    if (found == settings.end() || found->second.as<std::string>()->empty()) continue;
    alternates[name] = *found->second.as<std::string>();
  }
  alternates_changed_ = topology_.set_alternates(std::move(alternates));
}

}  // namespace segue::conformance
