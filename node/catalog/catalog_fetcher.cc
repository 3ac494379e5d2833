#include "node/catalog/catalog_fetcher.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "common/catalog/membership.h"

namespace segue::node {
namespace {

/// Follows a node's catalog feed from the beginning until it has the entire catalog.
class CatalogDownload final : public NodeLink::Events {
 public:
  CatalogDownload(NodeLink::Options options, LinkTransport& transport,
                  const CatalogFetcher::Parts& parts)
      : parts_(parts), link_(std::move(options), transport, *this, parts.random, parts.log) {}

  NodeLink& link() { return link_; }
  bool is_done() const { return done_; }
  FetchedCatalog take() { return std::move(catalog_); }

  void on_up(const v1::PeerHelloOk& hello) override {
    catalog_ = {hello.node_id()};
    v1::PeerFrame frame;
    frame.mutable_catalog_follow()->set_fetch_only(true);
    frame.mutable_catalog_follow()->set_was_removed(parts_.was_removed);
    link_.send(frame, {}, parts_.clock.now());
  }
  void on_down(const Status& /*reason*/) override { snapshot_ = {}; }
  void on_frame(v1::NodeFrame& frame, SharedBytes /*bodies*/) override {
    if (done_ || !frame.has_catalog_feed()) return;
    const v1::CatalogFeed& feed = frame.catalog_feed();
    v1::PeerFrame answer;
    answer.mutable_catalog_applied()->set_index(catalog_.state.index().value);
    link_.send(answer, {}, parts_.clock.now());
    if (!link_.is_up()) return;
    if (feed.snapshot()) {
      for (const v1::CatalogEntry& entry : feed.entries()) snapshot_.load(entry, catalog_.state);
      if (!feed.snapshot_end()) return;
      catalog_.state = std::exchange(snapshot_, {});
    } else {
      for (const v1::CatalogEntry& entry : feed.entries()) catalog_.state.apply(entry);
    }
    catalog_.stale = feed.freshness() == v1::CATALOG_FRESHNESS_STALE;
    done_ = catalog_.state.index().value >= feed.index();
  }

 private:
  const CatalogFetcher::Parts& parts_;
  NodeLink link_;
  FetchedCatalog catalog_;
  CatalogState snapshot_;  // the parts received so far
  bool done_ = false;
};

}  // namespace

Result<FetchedCatalog> CatalogFetcher::fetch_from(const std::string& node,
                                                  const std::string& endpoint) {
  NodeLink::Options options = parts_.link;
  options.node_id = node;
  options.endpoint = endpoint;
  const TimePoint connect_deadline = parts_.clock.now() + 2 * options.heartbeat;
  Poller poller;
  ZmqLinkTransport transport(parts_.context, poller, endpoint, parts_.socket);
  CatalogDownload download(std::move(options), transport, parts_);
  NodeLink& link = download.link();
  for (;;) {
    const TimePoint now = parts_.clock.now();
    const bool more = link.poll(now);
    if (download.is_done()) break;
    if (link.last_error().code() == Code::kNotAllowed) return link.last_error();
    if (!link.is_up() && (transport.refused() || now >= connect_deadline)) {
      if (link.handshake_failed()) return Status(Code::kNotAllowed, link.last_error().message());
      if (!link.last_error()) return link.last_error();
      return Status(Code::kCatalogUnavailable,
                    fmt::format("node {} at {} is not reachable", node, endpoint));
    }
    if (!more && link.next_timer() > now) poller.wait(link.next_timer() - now);
  }
  link.close(parts_.clock.now());
  return download.take();
}

Result<FetchedCatalog> CatalogFetcher::fetch_any() {
  const EndpointMap configured = configured_nodes(parts_.config);
  const std::string& first_leader = parts_.config.catalog_leader;
  std::vector<std::string> asked = {parts_.link.hello.id()};
  FetchedCatalog newest;
  Code code = Code::kCatalogUnavailable;
  std::string problems = "cannot get the catalog from another node";
  for (;;) {
    EndpointMap nodes = seed_nodes(newest.state, configured);
    for (const std::string& id : asked) nodes.erase(id);
    if (nodes.empty()) break;
    auto next = nodes.find(catalog_leader_id(newest.state, first_leader));
    if (next == nodes.end()) next = nodes.begin();
    asked.push_back(next->first);
    Result<FetchedCatalog> fetched = fetch_from(next->first, next->second);
    if (!fetched) {
      problems += "; " + fetched.status().message();
      if (fetched.status().code() == Code::kNotAllowed) code = Code::kNotAllowed;
    } else if (fetched->state.shard_count() > 0 &&
               catalog_leader_id(fetched->state, first_leader) == fetched->node) {
      return fetched;
    } else if (fetched->state.index() > newest.state.index()) {
      newest = std::move(fetched).value();
    }
  }
  if (newest.node.empty()) return Status(code, problems);
  return newest;
}

Result<FetchedCatalog> CatalogFetcher::fetch() {
  Result<FetchedCatalog> fetched = fetch_any();
  if (!fetched) return fetched;
  const std::string leader = catalog_leader_id(fetched->state, parts_.config.catalog_leader);
  if (leader == fetched->node || leader == parts_.link.hello.id()) return fetched;
  return Status(
      Code::kCatalogUnavailable,
      fmt::format("cannot get the catalog from its leader; node {} is not reachable", leader));
}

FetchedCatalog CatalogFetcher::wait(const Pause& pause) {
  std::string logged;
  for (Duration backoff = parts_.link.reconnect_min;;
       backoff = std::min(2 * backoff, parts_.link.reconnect_max)) {
    Result<FetchedCatalog> fetched = fetch();
    if (fetched && !fetched->stale) return std::move(fetched).value();
    const std::string reason =
        fetched ? "the leader's catalog is outdated" : fetched.status().message();
    // Do not warn at first, because a short wait is normal when all nodes start together.
    if (backoff == parts_.link.reconnect_max && std::exchange(logged, reason) != reason) {
      parts_.log.warn("waiting_for_catalog_leader",
                      {{"reason", reason},
                       {"detail",
                        "the data directory is empty, and the leader must confirm that this is the "
                        "node's first start"}});
      parts_.log.flush();
    }
    pause(fetched.status(), backoff);
  }
}

}  // namespace segue::node
