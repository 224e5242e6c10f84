#include "net/backup/runner.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <future>
#include <optional>
#include <span>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/backup/backup_job.h"
#include "net/backup/backup_retention.h"
#include "net/backup/cluster_reader.h"
#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/io/sleep.h"
#include "storage/io/thread_name.h"
#include "storage/object/object_store.h"
#include "storage/text/units.h"

namespace lignum::net {

namespace {

ClientOptions with_election_timeout(ClientOptions options) {
  // Long enough for a leader election, which takes seconds.
  constexpr std::chrono::milliseconds kWaitLimit{30'000};
  options.request_timeout = std::max(options.request_timeout, kWaitLimit);
  return options;
}

ClusterReader live_cluster_reader(AsioClient& client, const std::atomic<bool>& stop) {
  static constexpr std::chrono::milliseconds kPollEvery{100};
  return ClusterReader([&client, &stop](wire::Request request) {
    // A publication for thousands of shards exceeds the size limit of a header.
    Payload payload;
    if (request.read_group().has_publish()) {
      payload = Payload::copy_of(std::as_bytes(std::span(request.read_group().publish())));
      request.mutable_read_group()->set_publish("");
    }
    auto reply = client.send_request_async(std::move(request), std::nullopt, Retry::kIdempotent,
                                           std::move(payload));
    while (!stop) {
      if (reply.wait_for(kPollEvery) == std::future_status::ready) return reply.get();
    }
    return CallResult{
        .error = Error(Errc::kCancelled, "interrupted"), .response = {}, .payload = {}};
  });
}

}  // namespace

void ProgressMeter::update(std::uint64_t bytes, double part) {
  const auto now = std::chrono::steady_clock::now();
  if (now < shown_ + every_) return;
  shown_ = now;
  const double seconds = std::chrono::duration<double>(now - start_).count();
  std::string text =
      fmt::format("{} {}, {}/s", action_, human_bytes(bytes),
                  human_bytes(static_cast<std::uint64_t>(static_cast<double>(bytes) / seconds)));
  if (part > 0) {
    part = std::min(part, 1.0);
    const std::chrono::seconds left(static_cast<std::int64_t>(seconds * (1 - part) / part));
    text += fmt::format(", {:.0f} %, {} left", part * 100, human_duration(left));
  }
  show_(text);
}

Result<BackupResult> run_live_backup(const BackupRunOptions& backup, storage::ObjectStore& store) {
  using namespace std::chrono;
  AsioClient client(with_election_timeout(backup.cluster));
  TRY(client.start());
  ClusterReader cluster = live_cluster_reader(client, backup.stop);
  std::uint64_t paid = 0;
  auto last = steady_clock::now();
  const auto progress = [&](const BackupProgress& copied) -> Result<void> {
    // Pace each reply by its size. Time lost to a slow store is not recovered in a burst.
    const std::uint64_t bytes = copied.bytes_done - std::min(paid, copied.bytes_done);
    paid = copied.bytes_done;
    if (backup.rate > 0) last += Duration(bytes * 1'000'000 / backup.rate);
    last = std::max(last, steady_clock::now() - seconds(1));
    sleep_unless_stopped(backup.stop, duration_cast<Duration>(last - steady_clock::now()));
    backup.meter.update(copied.bytes_done,
                        static_cast<double>(copied.records_done) /
                            static_cast<double>(std::max<std::uint64_t>(copied.records, 1)));
    if (backup.stop) return fail(Errc::kCancelled, "interrupted");
    return {};
  };
  const auto run_workers = [&](const CopyableFunction<void(storage::ObjectStore&)>& work) {
    const auto worker = [&]() noexcept {
      set_thread_name("backup-worker");
      const auto handler = backup.yield_handler();
      if (const auto own = store.open_other(backup.url)) work(**own);
    };
    // The destructor of each waits for its thread.
    std::vector<std::future<void>> workers;
    try {
      while (backup.workers > 1 && workers.size() < backup.workers)
        workers.push_back(std::async(std::launch::async, worker));
    } catch (const std::system_error&) {
      return;  // Fewer threads do the same work.
    }
  };
  return make_backup(cluster, store,
                     {.progress = progress,
                      .keys = backup.keys,
                      .memory_warning_bytes = backup.memory_warning_bytes,
                      .pause_holder = backup.pause_holder,
                      .scheduled = backup.scheduled,
                      .accepted_losses = backup.accepted_losses,
                      .run_workers = run_workers,
                      .claims = backup.claims});
}

Result<Duration> read_publication_age(const ClientOptions& options, const std::atomic<bool>& stop) {
  AsioClient client(with_election_timeout(options));
  TRY(client.start());
  ClusterReader cluster = live_cluster_reader(client, stop);
  TRY_ASSIGN(info, cluster.cluster());
  Duration oldest = Duration::zero();
  for (const GroupId group : info.groups) {
    TRY_ASSIGN(tier, cluster.tier(group));
    TRY_ASSIGN(times, cluster.times(group));
    // A version far in the future comes from a wrong clock, and must not count as recent.
    oldest = std::max(oldest, std::chrono::abs(times.now - wall_time(tier.tier_version_us())));
  }
  return oldest;
}

std::string describe(const Expired& expired) {
  const std::string backups = with_count(expired.backups, "old backup");
  const std::string bytes = human_bytes(expired.bytes) + " that no backup needs";
  if (expired.objects == 0) return expired.backups == 0 ? "" : "deleted " + backups;
  return "deleted " + (expired.backups == 0 ? bytes : backups + ", and " + bytes);
}

}  // namespace lignum::net
