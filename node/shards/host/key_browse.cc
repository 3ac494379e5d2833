#include "node/shards/host/key_browse.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/tenant_share.h"

namespace segue::node {

namespace {

// Work is counted in roughly nanoseconds.
constexpr std::uint64_t kWorkPerIteration = 2'000'000;
constexpr std::uint64_t kWorkPerRequest = 2000;
constexpr std::uint64_t kWorkPerMessage = 500;
// Keeps the disk's queue short for the reads of other queues. The seek of a read counts as
// kSeekBytes.
constexpr std::uint64_t kMaxLoadingBytes = 8 << 20;
constexpr std::uint64_t kSeekBytes = 32 << 10;
// A router has memory for a smaller page in each of its sessions.
constexpr std::uint64_t kMinClaimedBytes = 4 << 10;

}  // namespace

void KeyBrowse::on_browse(const BrowsePage& page, const Queue& queue, const v1::Browse& browse) {
  const auto refuse = [&](Code code, std::string_view obstacle) {
    replies_.fail(page, Status(code, fmt::format("cannot browse queue {} by key: {}",
                                                 queue.display_name(), obstacle)));
  };
  if (!queue.last_values)
    return refuse(Code::kPreconditionFailed, "it was not declared with 'x-last-value'");
  if (browse.delayed())
    return refuse(Code::kPreconditionFailed, "delayed messages are not indexed");
  const std::string& key = browse.has_key() ? browse.key() : browse.key_pattern();
  if (std::max(key.size(), browse.after_key().size()) > LastValueIndex::kMaxKeyBytes)
    return refuse(Code::kPreconditionFailed, "a key or pattern may have at most 255 bytes");
  const std::string vhost(queue.messages.totals().vhost);
  std::size_t own = waiting_.size_of(vhost);
  if (const auto pages = blocked_.find({page.peer, vhost}); pages != blocked_.end())
    own += pages->second.size();
  if (!has_tenant_share(static_cast<std::ptrdiff_t>(own), waiting_.size() + blocked_count_,
                        memory_.shares().waiting_browses()))
    return refuse(Code::kShardUnavailable, "too many requests are waiting; try again");
  const auto request =
      std::make_shared<Request>(Request{page, vhost, key, !browse.has_key(), browse.after_key()});
  request->claim = std::make_unique<CreditClaim>(
      credit_.of(page.peer), vhost,
      CreditClaim::Owner{[this, &waiter = *request] { on_credit(waiter); }});
  waiting_.push(vhost, request);
  serve_waiting();
}

void KeyBrowse::end_iteration() {
  work_ = 0;
  serve_waiting();
}

bool KeyBrowse::has_pending_work() const {
  return work_ >= kWorkPerIteration;
}

bool KeyBrowse::has_capacity() const {
  return work_ < kWorkPerIteration && loading_bytes_ < kMaxLoadingBytes;
}

void KeyBrowse::serve_waiting() {
  while (has_capacity() && !waiting_.empty()) {
    const RequestPtr request = waiting_.pop();
    waiting_.end_turn();
    match(request);
  }
}

bool KeyBrowse::claim_credit(const RequestPtr& request, std::uint64_t bytes) {
  if (bytes < kMinClaimedBytes || request->claim->admits(bytes)) return true;
  if (!credit_.has(request->page.peer)) return false;  // nobody is left to receive the page
  // The keys and messages take memory, and may change during the wait.
  request->matches = {};
  request->fetched.clear();
  blocked_count_ += blocked_[{request->page.peer, request->vhost}]
                        .emplace(request->page.request_id, request)
                        .second;
  return false;
}

void KeyBrowse::on_credit(const Request& request) {
  const auto pages = blocked_.find({request.page.peer, request.vhost});
  waiting_.push(request.vhost, pages->second.extract(request.page.request_id).mapped());
  --blocked_count_;
  if (pages->second.empty()) blocked_.erase(pages);
}

void KeyBrowse::on_peer_lost(PeerId peer) {
  std::erase_if(blocked_, [&](const auto& pages) {
    if (pages.first.first != peer) return false;
    blocked_count_ -= pages.second.size();
    return true;
  });
}

const Lane* KeyBrowse::find_lane(const Request& request) {
  const Lane* const lane = queues_.find(request.page.queue);
  Status status = request.failure;
  if (lane == nullptr) {
    status = Status(Code::kNotFound, "the queue was deleted");
  } else if (!lane->last_values || lane->awaits_index()) {
    status = Status(Code::kShardUnavailable, "the queue's shard has restarted; try again");
  }
  if (status) return lane;
  replies_.fail(request.page, status);
  return nullptr;
}

void KeyBrowse::match(const RequestPtr& request) {
  work_ += kWorkPerRequest;
  const Lane* const lane = find_lane(*request);
  if (lane == nullptr) return;
  LastValueIndex::Matches& matches = request->matches;
  if (request->is_pattern) {
    matches = lane->last_values->match(request->key, request->after_key, request->page.max_bytes);
  } else {
    const LastValueIndex::Value* const value = lane->last_values->find(request->key);
    matches = {{request->key}, request->key, false, value == nullptr ? 0 : value->bytes()};
  }
  work_ += matches.work;
  if (claim_credit(request, matches.bytes)) fetch(request);
}

void KeyBrowse::fetch(const RequestPtr& request) {
  const Lane* const lane = find_lane(*request);
  if (lane == nullptr) return;
  work_ += kWorkPerMessage * request->matches.keys.size() + request->matches.bytes / 8;
  std::vector<MessageRun> runs;
  RangeSet missing;
  request->page.corrupt = 0;
  for (const std::string& key : request->matches.keys) {
    // Look the key up again after each read, because a newer message may have arrived meanwhile.
    const LastValueIndex::Value* const newest = lane->last_values->find(key);
    if (newest == nullptr) continue;
    const NumberRange at{newest->sequence.value, newest->sequence.value};
    const auto fetched = request->fetched.find(newest->sequence);
    const bool is_fetched = fetched != request->fetched.end();
    if (auto run = is_fetched ? fetched->second : lane->messages.window().find_in_memory(at)) {
      // Keep it, because it may leave the memory while the others are read.
      request->fetched[newest->sequence] = runs.emplace_back(*std::move(run));
    } else if (is_fetched) {
      ++request->page.corrupt;
    } else {
      missing.add(at);
    }
  }
  if (missing.empty())
    return send(request, lane->messages.expiry().without_expired(runs, clock_.wall_ms));
  request->reads = missing.ranges().size();
  const std::uint64_t bytes_per_read = kSeekBytes + request->matches.bytes / request->reads;
  for (const auto& [first, last] : missing.ranges()) load(request, {first, last}, bytes_per_read);
}

void KeyBrowse::load(const RequestPtr& request, NumberRange sequences, std::uint64_t bytes) {
  loading_bytes_ += bytes;
  const auto loaded = [this, request, sequences,
                       bytes](const Result<storage::LoadedMessages>& result) {
    loading_bytes_ -= bytes;
    if (result) {
      // A read ends with its segment. fetch() then asks for the rest.
      const std::uint64_t last =
          std::clamp(result->scanned_through.value, sequences.first, sequences.last);
      for (std::uint64_t at = sequences.first; at <= last; ++at)
        request->fetched.try_emplace(Sequence{at});
      for (const MessageRun& run : result->runs) {
        for (std::uint32_t i = 0; i < run.count; ++i)
          request->fetched[run.first.next(i)] = run.part(i, 1);
      }
    } else {
      request->failure = result.status();
    }
    if (--request->reads == 0) fetch(request);
  };
  damage_.load(request->page.queue, Sequence{sequences.first}, Sequence{sequences.last},
               request->page.max_bytes, loaded);
}

void KeyBrowse::send(const RequestPtr& request, const std::vector<MessageRun>& runs) {
  std::uint64_t body_bytes = 0;
  for (const MessageRun& run : runs) body_bytes += run.body_bytes();
  // During a disk read, a value may have grown, and others may have spent the standing credit.
  const std::uint64_t bytes = std::max(request->matches.bytes, body_bytes);
  if (!claim_credit(request, bytes)) return;
  if (bytes >= kMinClaimedBytes) request->claim->spend(bytes);
  BrowsePage page = request->page;
  page.through_key = request->matches.through;
  replies_.send(page, runs, 0, request->matches.more, request->claim.get());
}

}  // namespace segue::node
