#include "router/catalog/catalog_view.h"

#include <gtest/gtest.h>

#include "common/names/mqtt_names.h"
#include "router/base/errors.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {
namespace {

using std::chrono::seconds;

class CatalogViewTest : public ::testing::Test {
 protected:
  v1::CatalogEntry& next() {
    entry.Clear();
    entry.set_index(view.index().value + 1);
    return entry;
  }
  static void fill_queue(v1::CatalogChange& change, std::uint64_t id, const std::string& name,
                         std::uint32_t shard) {
    v1::QueueDefinition& queue = *change.mutable_queue_created();
    queue.set_id(id);
    queue.set_vhost("/");
    queue.set_name(name);
    queue.set_shard(shard);
  }
  void apply(const v1::CatalogEntry& applied) {
    v1::CatalogFeed feed;
    *feed.add_entries() = applied;
    view.apply(feed.entries());
  }
  void create_cluster() {
    auto& cluster = *next().add_changes()->mutable_cluster_created();
    cluster.set_shard_count(8);
    for (std::uint32_t shard = 0; shard < 8; ++shard) {
      auto& assigned = *entry.add_changes()->mutable_shard_assigned();
      assigned.set_shard(shard);
      assigned.set_node("n1");
    }
    apply(entry);
  }
  void queue(std::uint64_t id, const std::string& name, std::uint32_t shard) {
    fill_queue(*next().add_changes(), id, name, shard);
    apply(entry);
  }
  void bind(std::uint64_t number, const std::string& exchange, const std::string& to,
            const std::string& key, const std::string& filter = "") {
    v1::BindingDefinition& binding = *next().add_changes()->mutable_binding_created();
    if (!filter.empty())
      (*binding.mutable_arguments())[kMqttFilterArgument].set_string_value(filter);
    binding.set_number(number);
    binding.set_vhost("/");
    binding.set_exchange(exchange);
    binding.set_queue(to);
    binding.set_routing_key(key);
    apply(entry);
  }
  std::shared_ptr<const Route> find_route(const std::string& exchange, const std::string& key) {
    RouteWalk walk;
    RoutingBudget budget;
    std::shared_ptr<const Route> found;
    EXPECT_EQ(view.route("/", exchange, {key, properties}, walk, budget, found), Step::kDone);
    return found;
  }
  std::string route(const std::string& exchange, const std::string& key) {
    const auto found = find_route(exchange, key);
    if (!found->status) return std::string(code_name(found->status.code()));
    std::string text;
    for (const Route::Target& target : found->targets) {
      text += std::to_string(target.shard.value) + ":" + std::to_string(target.queue.value) + " ";
    }
    return text;
  }

  LoopTime time{TimePoint(seconds(100)), 0};
  CatalogView view{time};
  v1::CatalogEntry entry;
  v1::Properties properties;  // of the routed messages
};

TEST_F(CatalogViewTest, RoutesByNameAndByBindings) {
  create_cluster();
  queue(1, "a", 5);
  queue(2, "b", 3);
  EXPECT_EQ(route("", "a"), "5:1 ");
  EXPECT_EQ(route("", "missing"), "");
  EXPECT_EQ(route("missing", "a"), "NOT_FOUND");
  EXPECT_EQ(route("amq.topic", "x.y"), "");
  bind(1, "amq.topic", "a", "x.*");
  bind(2, "amq.topic", "b", "#");
  bind(3, "amq.topic", "b", "x.y");
  EXPECT_EQ(route("amq.topic", "x.y"), "3:2 5:1 ");
  EXPECT_EQ(route("amq.topic", "z"), "3:2 ");
  next().add_changes()->set_binding_deleted(1);
  apply(entry);
  EXPECT_EQ(route("amq.topic", "x.y"), "3:2 ");
  EXPECT_EQ(route("amq.topic", std::string(5000, 'k')), "3:2 ");
}

TEST_F(CatalogViewTest, RecompilesAnExchangeRecreatedWithAnotherType) {
  create_cluster();
  queue(1, "a", 0);
  auto& exchange = *next().add_changes()->mutable_exchange_created();
  exchange.set_vhost("/");
  exchange.set_name("e");
  exchange.set_type("direct");
  apply(entry);
  bind(1, "e", "a", "k");
  EXPECT_EQ(route("e", "other"), "");
  next().add_changes()->set_binding_deleted(1);
  entry.add_changes()->mutable_exchange_deleted()->set_vhost("/");
  entry.mutable_changes(1)->mutable_exchange_deleted()->set_name("e");
  auto& again = *entry.add_changes()->mutable_exchange_created();
  again.set_vhost("/");
  again.set_name("e");
  again.set_type("fanout");
  apply(entry);
  EXPECT_EQ(route("e", "other"), "");
  bind(2, "e", "a", "k");
  EXPECT_EQ(route("e", "other"), "0:1 ");
}

TEST_F(CatalogViewTest, TracksTheCatalogIndexThatEachQueueRequires) {
  create_cluster();
  queue(1, "a", 0);
  queue(2, "b", 0);
  bind(1, "amq.fanout", "a", "");
  EXPECT_EQ(view.required_index_for(QueueId(1)), CatalogIndex(2));
  EXPECT_EQ(find_route("", "b")->required_index, CatalogIndex(3));
  // required_index is the catalog version that a node needs before it accepts the publish. A newer
  // binding does not raise it, because the node does not need the binding.
  EXPECT_EQ(find_route("amq.fanout", "")->required_index, CatalogIndex(2));
}

TEST_F(CatalogViewTest, ASnapshotReplacesAllState) {
  create_cluster();
  queue(1, "a", 0);
  bind(1, "amq.fanout", "a", "");
  EXPECT_EQ(route("amq.fanout", ""), "0:1 ");
  v1::CatalogEntry snapshot;
  snapshot.set_index(50);
  snapshot.add_changes()->mutable_cluster_created()->set_shard_count(8);
  fill_queue(*snapshot.add_changes(), 9, "z", 2);
  CatalogState loaded;
  loaded.load(snapshot, view.state());
  view.replace(std::move(loaded));
  EXPECT_EQ(view.index(), CatalogIndex(50));
  EXPECT_EQ(route("amq.fanout", ""), "");
  EXPECT_EQ(route("", "a"), "");
  EXPECT_EQ(route("", "z"), "2:9 ");
  EXPECT_EQ(view.required_index_for(QueueId(9)), CatalogIndex(50));
}

TEST_F(CatalogViewTest, CountsQueuesByShard) {
  create_cluster();
  queue(1, "a", 5);
  queue(2, "b", 5);
  queue(3, "c", 1);
  next().add_changes()->set_queue_deleted(2);
  apply(entry);
  ASSERT_EQ(view.queues_by_shard().size(), 6u);
  EXPECT_EQ(view.queues_by_shard()[5], 1u);
  EXPECT_EQ(view.queues_by_shard()[1], 1u);
}

TEST_F(CatalogViewTest, IgnoresEntriesAlreadyApplied) {
  create_cluster();
  queue(1, "a", 0);
  v1::CatalogEntry old = entry;
  old.mutable_changes(0)->mutable_queue_created()->set_name("other");
  apply(old);
  EXPECT_EQ(route("", "other"), "");
}

TEST_F(CatalogViewTest, CallsBackWhenAnIndexIsReachedOrTheDeadline) {
  std::vector<std::string> calls;
  const auto note = [&](const std::string& name) {
    return [&calls, name](bool reached) { calls.push_back(name + (reached ? "+" : "-")); };
  };
  view.when_reached(CatalogIndex(0), time.now, note("now"));
  view.when_reached(CatalogIndex(1), time.now + seconds(5), note("one"));
  view.when_reached(CatalogIndex(2), time.now + seconds(5), note("two"));
  EXPECT_EQ(calls, (std::vector<std::string>{"now+"}));
  create_cluster();
  EXPECT_EQ(calls.back(), "one+");
  time.now += seconds(5);
  view.on_tick();
  EXPECT_EQ(calls.back(), "two-");
  queue(1, "a", 0);
  EXPECT_EQ(calls.size(), 3u);
}

TEST(IncompleteCatalogView, WakesWaitersOnTheLeadersFeedOrOnTimeout) {
  LoopTime time;
  for (const bool leader_connects : {true, false}) {
    CatalogView view(time, seconds(5));
    int called = 0;
    const auto wait = [&] {
      view.when_reached(CatalogIndex(0), time.now + seconds(10), [&](bool reached) {
        EXPECT_TRUE(reached);
        ++called;
      });
    };
    wait();
    time.now += seconds(4);
    view.on_tick();
    EXPECT_EQ(called, 0);
    EXPECT_EQ(view.not_found(no_such_object("queue", "q")).code(), Code::kCatalogUnavailable);
    if (leader_connects) {
      view.set_complete();
    } else {
      time.now += seconds(1);
      view.on_tick();
    }
    EXPECT_EQ(called, 1);
    // Once the first wait for the catalog leader has ended, later callbacks run immediately.
    wait();
    EXPECT_EQ(called, 2);
    EXPECT_EQ(view.not_found(no_such_object("queue", "q")).code(),
              leader_connects ? Code::kNotFound : Code::kCatalogUnavailable);
  }
}

TEST(IncompleteCatalogView, WakesWaitersAsSoonAsTheLeaderIsFoundStale) {
  LoopTime time{TimePoint(seconds(100)), 0};
  CatalogView view(time, seconds(5));
  int called = 0;
  const auto call = [&](bool /*reached*/) { ++called; };
  view.when_reached(CatalogIndex(0), time.now + seconds(10), call);
  view.set_incomplete();
  EXPECT_EQ(called, 1);
  view.set_complete();
  EXPECT_EQ(view.not_found(no_such_object("queue", "q")).code(), Code::kNotFound);
  view.set_incomplete();
  EXPECT_EQ(view.not_found(no_such_object("queue", "q")).code(), Code::kCatalogUnavailable);
}

TEST(Quoted, EscapesControlCharactersAndTruncates) {
  EXPECT_EQ(in_quotes("plain"), "'plain'");
  EXPECT_EQ(in_quotes(std::string("a\0b", 3)), "'a\\x00b'");
  EXPECT_EQ(in_quotes("tab\t\xff"), "'tab\\x09\\xff'");
  EXPECT_EQ(in_quotes(std::string(200, 'x')), "'" + std::string(80, 'x') + "...'");
}

TEST_F(CatalogViewTest, BoundsTheTargetsInTheRouteCache) {
  create_cluster();
  for (std::uint64_t id = 1; id <= 100; ++id) {
    queue(id, std::to_string(id), 0);
    bind(id, "amq.topic", std::to_string(id), id == 1 ? "odd.#" : "#");
  }
  const auto look_up = [&](const std::string& key) { return find_route("amq.topic", key); };
  const std::weak_ptr<const Route> first = look_up("first");
  EXPECT_EQ(look_up("second"), first.lock());
  for (int i = 0; i < 6000; ++i) look_up((i % 2 == 1 ? "odd." : "even.") + std::to_string(i));
  EXPECT_TRUE(first.expired());
}

TEST_F(CatalogViewTest, MatchesADottedTopicByLevelAgainstGenuineFiltersOnly) {
  create_cluster();
  const std::vector<std::pair<std::string, std::string>> bindings = {
      {"a.*.c", "a/+/c"},  {"a.1.2.*", "a/1.2/+"}, {"a.*.c", ""},
      {"mine.*", "a/+/+"}, {"a.*.d", "a/+/d"},     {kMqttMembershipKey, "$share/g/a/+/c"}};
  for (std::uint64_t id = 1; id <= bindings.size(); ++id) {
    queue(id, std::to_string(id), 0);
    bind(id, "amq.topic", std::to_string(id), bindings[id - 1].first, bindings[id - 1].second);
  }
  const auto route_topic = [&](const std::string& key, const std::string& topic) {
    properties.mutable_mqtt()->set_topic(topic);
    return route("amq.topic", key);
  };
  // These have one routing key, so none may get another's route from the cache.
  EXPECT_EQ(route_topic("a.1.2.c", "a/1.2/c"), "0:1 0:2 ");
  EXPECT_EQ(route_topic("a.1.2.c", ""), "0:2 ");
  EXPECT_EQ(route_topic("a.1.2.c", "a/1.2/c"), "0:1 0:2 ");
  EXPECT_EQ(route_topic("a.1.2.c.d", "a/1.2/c.d"), "0:2 ");
  EXPECT_EQ(route_topic("b.1.2.c", "a/1.2/c"), "");
  EXPECT_EQ(route_topic(kMqttMembershipKey, ""), "");
  next().add_changes()->set_binding_deleted(1);
  entry.add_changes()->set_binding_deleted(6);
  apply(entry);
  EXPECT_EQ(route_topic("a.1.2.c", "a/1.2/c"), "0:2 ");
}

}  // namespace
}  // namespace segue::router
