#include <chrono>
#include <future>
#include <string>
#include <vector>

#include "client/operator_calls.h"
#include "segue/client.h"
#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/latency_rounds.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

namespace {

// Pauses GC, fills the queue and acknowledges two out of every three messages.
Status make_garbage(client::Connection& connection, const std::string& queue, std::uint64_t count) {
  const auto paused = collect_garbage(connection.admin(), v1::CollectGarbage::ACTION_PAUSE);
  if (!paused) return failed("pause collecting", paused.error());
  const auto declared = connection.admin().declare_queue(queue);
  if (!declared) return failed("declare", declared.error());
  const auto header = client::PreparedHeader::to_queue(queue);
  const std::string body(kBodyBytes, 'x');
  for (std::uint64_t i = 0; i < count; ++i) {
    const auto published = connection.publisher().publish(header, body);
    if (!published) return failed("publish", published.error());
  }
  const auto confirmed = connection.publisher().wait_for_confirms(kStepTimeout);
  if (!confirmed) return failed("publish", confirmed.error());
  client::ConsumerOptions wanted;
  wanted.prefetch = 0;
  auto consumer = connection.subscribe(queue, wanted);
  if (!consumer) return failed("consume", consumer.error());
  std::future<client::Status> settled;
  for (std::uint64_t taken = 0; taken < count;) {
    const auto batch = consumer->next_batch(1000, kStepTimeout);
    if (!batch) return failed("consume", batch.error());
    for (std::size_t i = 0; i < batch->size(); ++i, ++taken) {
      if (taken % 3 == 0) continue;
      if (taken + 3 < count) {
        (*batch)[i].ack();
      } else {
        settled = (*batch)[i].ack_confirmed();
      }
    }
  }
  // Once the broker confirms the last ack, it has also processed all earlier acks.
  const client::Status all = settled.get();
  return all ? Status::ok() : failed("settle", all.error());
}

}  // namespace

Status measure_garbage(const BenchmarkOptions& options, Results& results) {
  auto started = TestBed::start(options.directory + "/garbage", options.binaries);
  if (!started) return started.status();
  const TestBed& bed = **started;
  auto connected = connect(bed);
  if (!connected) return connected.status();
  options.progress("creating garbage");
  SEGUE_RETURN_IF_ERROR(make_garbage(*connected, "garbage", options.count));
  options.progress("measuring the maximum throughput");
  const auto full = run_latency_load(bed, 0);
  if (!full) return full.status();
  const auto rate = static_cast<std::uint64_t>(full->publish_per_s() / 2);
  options.progress("measuring latencies with GC paused");
  const auto quiet = latencies_at(bed, rate);
  if (!quiet) return quiet.status();

  options.progress("measuring latencies during GC");
  client::Admin& admin = connected->admin();
  for (const auto action : {v1::CollectGarbage::ACTION_RESUME, v1::CollectGarbage::ACTION_RUN}) {
    const auto reply = collect_garbage(admin, action);
    if (!reply) return failed("collect", reply.error());
  }
  const auto collecting = latencies_at(bed, rate);
  if (!collecting) return collecting.status();
  const auto garbage = collect_garbage(admin, v1::CollectGarbage::ACTION_STATUS);
  if (!garbage) return failed("get GC status", garbage.error());
  const auto& node = garbage->at(0);
  if (node.copies() == 0) return Status(Code::kInternalError, "GC did not run");
  results.record("offered load, messages/s", rate);
  record_latencies(results, "GC", *quiet, *collecting, at_most(1.5));
  results.record("copied, MiB", node.copied_bytes() / kMib);
  results.record("reclaimed, MiB", node.reclaimed_bytes() / kMib);
  results.record("longest reactor pause, us", node.longest_pause_us());
  return Status::ok();
}

}  // namespace segue::bench
