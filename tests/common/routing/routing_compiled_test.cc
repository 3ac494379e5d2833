// Tests exchange-to-exchange bindings and alternate exchanges.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/routing/compiled_exchanges.h"

namespace segue {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

/// A catalog with its CompiledExchanges. Queues q1, q2, ... have ids 1, 2, ...
class Topology {
 public:
  explicit Topology(std::size_t cache_bytes = CompiledExchanges::kDefaultCacheBytes)
      : compiled_(state_, cache_bytes) {}

  void exchange(const std::string& name, const std::string& type,
                const std::string& alternate = "") {
    v1::CatalogChange change;
    v1::ExchangeDefinition& exchange = *change.mutable_exchange_created();
    exchange.set_vhost("/");
    exchange.set_name(name);
    exchange.set_type(type);
    if (type == "x-delayed-message") {
      (*exchange.mutable_arguments())["x-delayed-type"].set_string_value("direct");
    }
    if (!alternate.empty()) {
      (*exchange.mutable_arguments())["alternate-exchange"].set_string_value(alternate);
    }
    apply(change);
  }
  void delete_exchange(const std::string& name) {
    for (const std::uint64_t number : std::set(state_.bindings_from("/", name))) unbind(number);
    for (const std::uint64_t number : std::set(state_.bindings_to_exchange("/", name)))
      unbind(number);
    v1::CatalogChange change;
    change.mutable_exchange_deleted()->set_vhost("/");
    change.mutable_exchange_deleted()->set_name(name);
    apply(change);
  }
  void policy(const std::string& pattern, const std::string& alternate) {
    v1::CatalogChange change;
    v1::PolicyDefinition& policy = *change.mutable_policy_set();
    policy.set_vhost("/");
    policy.set_name("p");
    policy.set_pattern(pattern);
    policy.set_apply_to("exchanges");
    (*policy.mutable_definition())["alternate-exchange"].set_string_value(alternate);
    apply(change);
  }
  void no_policy() {
    v1::CatalogChange change;
    change.mutable_policy_deleted()->set_vhost("/");
    change.mutable_policy_deleted()->set_name("p");
    apply(change);
  }
  void queue(std::uint64_t id) {
    v1::CatalogChange change;
    v1::QueueDefinition& queue = *change.mutable_queue_created();
    queue.set_vhost("/");
    queue.set_id(id);
    queue.set_name("q" + std::to_string(id));
    apply(change);
  }
  std::uint64_t bind(const std::string& exchange, std::uint64_t queue, const std::string& key) {
    return bind(exchange, "q" + std::to_string(queue), "", key);
  }
  std::uint64_t lead(const std::string& exchange, const std::string& to, const std::string& key) {
    return bind(exchange, "", to, key);
  }
  void unbind(std::uint64_t number) {
    v1::CatalogChange change;
    change.set_binding_deleted(number);
    apply(change);
  }

  /// Routes for one loop iteration.
  Step advance(const std::string& exchange, const std::string& key,
               const std::vector<std::string>& extra_keys = {}) {
    v1::MessageHeader header;
    header.set_routing_key(key);
    header.mutable_extra_routing_keys()->Add(extra_keys.begin(), extra_keys.end());
    RoutingBudget budget;
    return compiled_.match(*state_.find_exchange("/", exchange), RoutedMessage::of(header), walk_,
                           budget);
  }
  std::vector<std::uint64_t> match(const std::string& exchange, const std::string& key,
                                   const std::vector<std::string>& extra_keys = {}) {
    for (iterations_ = 1; advance(exchange, key, extra_keys) == Step::kRetryLater;) ++iterations_;
    std::vector<std::uint64_t> ids;
    for (const Destination& to : walk_.destinations()) ids.push_back(to.queue.value);
    return ids;
  }
  /// These describe the last match().
  std::vector<std::uint64_t> delayed() const {
    std::vector<std::uint64_t> ids;
    for (const Destination& to : walk_.destinations()) {
      if (to.delayed) ids.push_back(to.queue.value);
    }
    return ids;
  }
  bool by_key_alone() const { return walk_.by_key_alone(); }
  int iterations() const { return iterations_; }

  void reload() { state_.reset(state_.snapshot(), state_.index()); }
  std::size_t cache_bytes() const { return compiled_.cache_bytes(); }
  const CatalogState& state() const { return state_; }

 private:
  std::uint64_t bind(const std::string& exchange, const std::string& queue, const std::string& to,
                     const std::string& key) {
    v1::CatalogChange change;
    v1::BindingDefinition& binding = *change.mutable_binding_created();
    binding.set_vhost("/");
    binding.set_exchange(exchange);
    binding.set_queue(queue);
    binding.set_to_exchange(to);
    binding.set_routing_key(key);
    binding.set_number(state_.next_binding_number());
    apply(change);
    return change.binding_created().number();
  }
  void apply(const v1::CatalogChange& change) {
    v1::CatalogEntry entry;
    entry.set_index(state_.index().value + 1);
    *entry.add_changes() = change;
    state_.apply(entry);
  }

  CatalogState state_;
  CompiledExchanges compiled_;
  RouteWalk walk_;
  int iterations_ = 0;
};

TEST(CompiledExchanges, RouteThroughChainedExchanges) {
  Topology topology;
  for (std::uint64_t id = 1; id <= 3; ++id) topology.queue(id);
  topology.exchange("in", "topic");
  topology.exchange("all", "fanout");
  topology.bind("in", 1, "a.#");
  topology.lead("in", "all", "*.b");
  topology.bind("all", 2, "ignored");
  EXPECT_THAT(topology.match("in", "a.b"), ElementsAre(1, 2));
  EXPECT_THAT(topology.match("in", "a"), ElementsAre(1));
  EXPECT_THAT(topology.match("in", "c.b"), ElementsAre(2));
  // Queue 2 becomes reachable by two paths, but must be matched only once.
  const std::uint64_t direct = topology.bind("in", 2, "c.b");
  EXPECT_THAT(topology.match("in", "c.b"), ElementsAre(2));
  topology.unbind(direct);
  topology.bind("all", 3, "");
  EXPECT_THAT(topology.match("in", "c.b"), ElementsAre(2, 3));
  topology.delete_exchange("all");
  EXPECT_THAT(topology.match("in", "c.b"), IsEmpty());
  topology.exchange("all", "fanout");
  EXPECT_THAT(topology.match("in", "c.b"), IsEmpty());
}

TEST(CompiledExchanges, FollowPolicyChangesToTheAlternate) {
  Topology topology;
  for (std::uint64_t id = 1; id <= 3; ++id) topology.queue(id);
  topology.exchange("a", "direct");
  topology.exchange("own", "direct", "second");
  topology.exchange("first", "fanout");
  topology.exchange("second", "fanout");
  topology.bind("first", 1, "");
  topology.bind("second", 2, "");
  EXPECT_THAT(topology.match("a", "k"), IsEmpty());
  topology.policy("^(a|own)$", "first");
  EXPECT_THAT(topology.match("a", "k"), ElementsAre(1));
  // The alternate-exchange argument of exchange "own" overrides the policy.
  EXPECT_THAT(topology.match("own", "k"), ElementsAre(2));
  topology.policy("^a$", "second");
  EXPECT_THAT(topology.match("a", "k"), ElementsAre(2));
  topology.exchange("later", "direct");
  topology.policy(".", "first");
  EXPECT_THAT(topology.match("later", "k"), ElementsAre(1));
  EXPECT_THAT(topology.match("second", "k"), ElementsAre(2));
  topology.no_policy();
  EXPECT_THAT(topology.match("a", "k"), IsEmpty());
}

TEST(CompiledExchanges, VisitEachExchangeOfACycleOnce) {
  Topology topology;
  topology.queue(1);
  topology.queue(2);
  for (const char* const name : {"a", "b", "c"}) topology.exchange(name, "fanout");
  topology.lead("a", "b", "");
  topology.lead("b", "c", "");
  topology.lead("c", "a", "");
  topology.lead("a", "a", "");
  topology.bind("a", 1, "");
  topology.bind("c", 2, "");
  for (const char* const name : {"a", "b", "c"}) {
    EXPECT_THAT(topology.match(name, ""), ElementsAre(1, 2)) << name;
  }
}

TEST(CompiledExchanges, SendUnmatchedMessagesToTheAlternate) {
  Topology topology;
  topology.queue(1);
  topology.queue(2);
  topology.exchange("in", "direct", "rest");
  topology.bind("in", 1, "k");
  EXPECT_THAT(topology.match("in", "other"), IsEmpty());  // the alternate does not exist yet
  topology.exchange("rest", "fanout", "last");
  EXPECT_THAT(topology.match("in", "other"), IsEmpty());
  topology.exchange("last", "fanout", "in");  // closes a cycle of alternates
  EXPECT_THAT(topology.match("in", "other"), IsEmpty());
  topology.bind("last", 2, "");
  EXPECT_THAT(topology.match("in", "other"), ElementsAre(2));
  EXPECT_THAT(topology.match("in", "k"), ElementsAre(1));
  topology.bind("rest", 1, "");
  EXPECT_THAT(topology.match("in", "other"), ElementsAre(1));
}

TEST(CompiledExchanges, UseTheAlternateWhenNoQueueIsReached) {
  Topology topology;
  topology.queue(1);
  topology.exchange("in", "fanout", "rest");
  topology.exchange("empty", "fanout");
  topology.exchange("rest", "fanout");
  topology.bind("rest", 1, "");
  topology.lead("in", "empty", "");
  EXPECT_THAT(topology.match("in", ""), ElementsAre(1));
  topology.queue(2);
  topology.bind("empty", 2, "");
  EXPECT_THAT(topology.match("in", ""), ElementsAre(2));
}

TEST(CompiledExchanges, ReportWhetherRoutingDependsOnlyOnTheKey) {
  Topology topology;
  topology.queue(1);
  topology.exchange("in", "direct");
  topology.exchange("by headers", "headers");
  topology.lead("in", "by headers", "deep");
  topology.bind("in", 1, "plain");
  topology.bind("by headers", 1, "");
  EXPECT_THAT(topology.match("in", "plain"), ElementsAre(1));
  EXPECT_TRUE(topology.by_key_alone());
  EXPECT_THAT(topology.match("in", "deep"), ElementsAre(1));
  EXPECT_FALSE(topology.by_key_alone());
  EXPECT_THAT(topology.match("amq.headers", ""), IsEmpty());
  EXPECT_FALSE(topology.by_key_alone());
}

TEST(CompiledExchanges, ShowAllKeysToEveryExchange) {
  Topology topology;
  for (std::uint64_t id = 1; id <= 3; ++id) topology.queue(id);
  topology.exchange("first", "direct", "rest");
  topology.exchange("second", "topic");
  topology.exchange("rest", "fanout");
  topology.lead("first", "second", "one");
  topology.bind("second", 1, "two");
  topology.bind("rest", 2, "");
  EXPECT_THAT(topology.match("first", "one", {"two", "unbound"}), ElementsAre(1));
  EXPECT_THAT(topology.match("first", "two", {"unbound"}), ElementsAre(2));
  EXPECT_THAT(topology.match("", "q3", {"q1", "q3", "none"}), ElementsAre(1, 3));
}

TEST(CompiledExchanges, ReportTheQueuesThatOnlyADelayedExchangeReaches) {
  Topology topology;
  for (std::uint64_t id = 1; id <= 4; ++id) topology.queue(id);
  topology.exchange("in", "fanout");
  topology.exchange("later", "x-delayed-message", "rest");
  for (const char* const name : {"detour", "shared", "rest"}) topology.exchange(name, "fanout");
  topology.lead("in", "later", "");
  topology.lead("in", "detour", "");
  topology.lead("later", "shared", "k");
  topology.lead("detour", "shared", "");
  topology.bind("later", 1, "k");
  topology.bind("later", 2, "k");
  topology.bind("in", 2, "");
  topology.bind("shared", 3, "");
  topology.bind("rest", 4, "");
  EXPECT_THAT(topology.match("in", "k"), ElementsAre(1, 2, 3));
  EXPECT_THAT(topology.delayed(), ElementsAre(1));
  EXPECT_THAT(topology.match("in", "other"), ElementsAre(2, 3, 4));
  EXPECT_THAT(topology.delayed(), ElementsAre(4));
}

TEST(CompiledExchanges, CompileALargeExchangeInStepsAndOnlyOnce) {
  Topology topology;
  topology.queue(1);
  topology.queue(2);
  const std::string tail(250, '.');
  for (int i = 0; i < 1200; ++i) topology.bind("amq.topic", 1, std::to_string(i) + tail);
  EXPECT_THAT(topology.match("amq.topic", "0" + tail), ElementsAre(1));
  EXPECT_GT(topology.iterations(), 1);
  topology.bind("amq.topic", 2, "#");
  EXPECT_THAT(topology.match("amq.topic", "1199" + tail), ElementsAre(1, 2));
  EXPECT_EQ(topology.iterations(), 1);
}

TEST(CompiledExchanges, ContinueAWalkAfterTheCatalogHasChanged) {
  Topology topology;
  topology.queue(1);
  topology.queue(2);
  const std::vector<std::string> keys(256, "unbound");
  constexpr int kLength = 200;
  for (int i = 0; i <= kLength; ++i) topology.exchange(std::to_string(i), "direct");
  for (int i = 0; i < kLength; ++i) topology.lead(std::to_string(i), std::to_string(i + 1), "k");
  topology.bind(std::to_string(kLength), 1, "k");
  ASSERT_EQ(topology.advance("0", "k", keys), Step::kRetryLater);
  topology.reload();
  EXPECT_THAT(topology.match("0", "k", keys), ElementsAre(1));

  ASSERT_EQ(topology.advance("0", "k", keys), Step::kRetryLater);
  for (int i = 1; i <= kLength; ++i) topology.delete_exchange(std::to_string(i));
  topology.exchange("unrelated", "fanout");
  topology.bind("unrelated", 2, "");
  topology.exchange("1", "direct");
  EXPECT_THAT(topology.match("0", "k", keys), IsEmpty());
}

TEST(CompiledExchanges, LimitTheMemoryOfHashRings) {
  constexpr std::size_t kLimit = 64 << 10;
  Topology topology(kLimit);
  topology.queue(1);
  for (int i = 0; i < 20; ++i) {
    topology.exchange(std::to_string(i), "x-consistent-hash");
    topology.bind(std::to_string(i), 1, "100");
  }
  for (int i = 0; i < 40; ++i) {
    EXPECT_THAT(topology.match(std::to_string(i % 20), "k"), ElementsAre(1));
    EXPECT_LE(topology.cache_bytes(), kLimit);
  }
  for (int i = 0; i < 20; ++i) topology.delete_exchange(std::to_string(i));
  EXPECT_EQ(topology.cache_bytes(), 0u);
}

// ---- comparison with a naive reference implementation

std::set<std::uint64_t> naive_match(const CatalogState& state, const std::string& start,
                                    const std::string& key) {
  std::set<std::string> visited;
  std::set<std::uint64_t> queues;
  std::vector<std::string> open{start};
  const auto alternate = [&](const std::string& name) {
    const auto& arguments = state.find_exchange("/", name)->arguments();
    const auto found = arguments.find("alternate-exchange");
    if (found == arguments.end()) return;
    if (state.find_exchange("/", found->second.string_value()) == nullptr) return;
    open.push_back(found->second.string_value());
  };
  const auto walk = [&] {
    while (!open.empty()) {
      const std::string name = open.back();
      open.pop_back();
      if (!visited.insert(name).second) continue;
      const bool fanout = state.find_exchange("/", name)->type() == "fanout";
      bool matched = false;
      for (const std::uint64_t number : state.bindings_from("/", name)) {
        const v1::BindingDefinition& binding = *state.find_binding(number);
        if (!fanout && binding.routing_key() != key) continue;
        matched = true;
        if (!binding.to_exchange().empty()) {
          open.push_back(binding.to_exchange());
        } else {
          queues.insert(state.find_queue("/", binding.queue())->id());
        }
      }
      if (!matched) alternate(name);
    }
  };
  walk();
  for (std::size_t known = 0; queues.empty() && known < visited.size();) {
    known = visited.size();
    const std::set<std::string> before = visited;
    for (const std::string& name : before) alternate(name);
    walk();
  }
  return queues;
}

RC_GTEST_PROP(CompiledExchangesProperty, AgreeWithANaiveWalkWhileTheTopologyChanges, ()) {
  Topology topology;
  for (std::uint64_t id = 1; id <= 3; ++id) topology.queue(id);
  const std::vector<std::string> names{"a", "b", "c", "d"};
  const auto some_name = [&] { return *rc::gen::elementOf(names); };
  const auto exists = [&](const std::string& name) {
    return topology.state().find_exchange("/", name) != nullptr;
  };
  const auto some_key = [] { return *rc::gen::element<std::string>("k", "l"); };
  const int steps = *rc::gen::inRange(1, 60);
  for (int step = 0; step < steps; ++step) {
    const std::string name = some_name();
    switch (*rc::gen::inRange(0, 8)) {
      case 0:
        if (exists(name)) topology.delete_exchange(name);
        break;
      case 1: {
        const auto numbers = topology.state().bindings_from("/", name);
        if (!numbers.empty()) topology.unbind(*rc::gen::elementOf(numbers));
        break;
      }
      case 2:
      case 3:
        if (exists(name)) topology.bind(name, *rc::gen::inRange<std::uint64_t>(1, 4), some_key());
        break;
      case 4:
      case 5: {
        const std::string to = some_name();
        if (exists(name) && exists(to)) topology.lead(name, to, some_key());
        break;
      }
      default:
        if (!exists(name)) {
          topology.exchange(name, *rc::gen::element<std::string>("direct", "fanout"),
                            *rc::gen::element<std::string>("", "a", "b", "c"));
        }
    }
    for (const std::string& start : names) {
      if (!exists(start)) continue;
      for (const std::string key : {"k", "l"}) {
        const auto found = topology.match(start, key);
        RC_ASSERT(std::set<std::uint64_t>(found.begin(), found.end()) ==
                  naive_match(topology.state(), start, key));
      }
    }
  }
}

}  // namespace
}  // namespace segue
