#include "server/replica/snapshot/snapshot_sender.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "net/peer/snapshot_messages.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/config_history.h"
#include "raft/core.h"
#include "raft/membership.h"
#include "raft/output.h"
#include "raft/progress.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/replica/snapshot/checkpoints.h"
#include "storage/format/feature_level.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/transferable_log.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

bool TransferRateLimiter::take(std::size_t bytes, MonotonicTime now) {
  const std::uint64_t rate = rate_;
  if (rate == 0) return true;
  const Duration cost(static_cast<std::int64_t>(bytes * std::uint64_t{1'000'000} / rate));
  MonotonicTime paid_at = paid_at_.load(std::memory_order_relaxed);
  do {
    if (paid_at > now + kBurst) return false;
  } while (!paid_at_.compare_exchange_weak(paid_at, std::max(paid_at, now) + cost,
                                           std::memory_order_relaxed));
  return true;
}

namespace {

// The step by which a sender borrows from the future of the rate limit. It is shorter than the
// limiter's burst, so stepping on after a refusal skips no unused capacity.
constexpr Duration kBorrowStep = 50 * kMillisecond;

// Returns true if a chunk may be read for a pull that has waited this long. Each tick of waiting
// lets it borrow more, because the transfers that tick first would otherwise take all capacity.
bool admits_chunk(TransferRateLimiter& pace, MonotonicTime now, std::uint32_t waited_ticks) {
  for (std::uint32_t steps = 0; steps <= waited_ticks; ++steps) {
    if (pace.take(0, now + steps * kBorrowStep)) return true;
  }
  return false;
}

// Counts a chunk against the limit, even if that is used up. Only the read tells a chunk's size,
// which may be far below the maximum or, for one large entry, above it.
void charge_chunk(TransferRateLimiter& pace, MonotonicTime now, std::size_t bytes) {
  while (!pace.take(bytes, now)) now += kBorrowStep;
}

std::size_t chunk_size_of(const net::SnapshotFileChunk& chunk) { return chunk.bytes.size(); }

std::size_t chunk_size_of(const net::SnapshotLogChunk& chunk) {
  std::size_t bytes = chunk.file ? chunk.file->bytes.size() : 0;
  for (const storage::RetainedItem& item : chunk.items) {
    bytes += sizeof(item.entry.header) + item.entry.payload.size();
  }
  return bytes;
}

// The result of opening the newest snapshot file on the pool.
struct OpenedSnapshotFile {
  std::shared_ptr<const storage::SnapshotFileSource> source;
  std::optional<raft::ConfigAt> config;
};

Result<void> open_snapshot_file(storage::Directory& snapshot_files, GroupIncarnation incarnation,
                                OpenedSnapshotFile& out) {
  TRY_ASSIGN(source, storage::SnapshotFileSource::open_newest(
                         snapshot_files, incarnation, [&out] { out.config.reset(); },
                         [&out](std::string_view key, std::string_view value) -> Result<void> {
                           if (key != ConfiguredState::kKey) return {};
                           TRY_ASSIGN(config, ConfiguredState::decode(value));
                           out.config = std::move(config);
                           return {};
                         }));
  out.source = std::move(source);
  return {};
}

}  // namespace

SnapshotSender::SnapshotSender(Deps deps)
    : group_(deps.group),
      incarnation_(deps.incarnation),
      env_(deps.env),
      log_(deps.log),
      checkpoints_(deps.checkpoints),
      chunk_bytes_(std::min(deps.chunk_bytes, net::kSnapshotChunkBytes)),
      pace_(deps.pace),
      need_snapshot_file_(std::move(deps.need_snapshot_file)),
      failed_(std::move(deps.failed)),
      corrupt_(std::move(deps.on_corruption)),
      feature_level_(std::move(deps.feature_level)) {}

template <class Body>
void SnapshotSender::send(Body body) {
  env_.send({.group = group_, .incarnation = incarnation_, .body = std::move(body)});
}

SnapshotSender::Transfer* SnapshotSender::find(const ReplicaId& to, std::uint64_t number) {
  const auto found = transfers_.find(to);
  return found == transfers_.end() || found->second.number != number ? nullptr : &found->second;
}

bool SnapshotSender::takes_over(const raft::Fetch& fetch) {
  const auto lacks_segments = [&](Index to) {
    // The receiver of a snapshot compresses plain segments as they arrive. If they are the
    // majority, records may be coming in faster than that, and only replication can catch up.
    const auto missing_segments = log_.count_segments(Index(fetch.first.value() - 1), to);
    return missing_segments.compressed >= std::max(kSegmentsForSnapshot, missing_segments.backlog);
  };
  if (feature_level_() < kColumnSnapshotsLevel || !lacks_segments(fetch.last)) return false;
  const auto paused = paused_until_.find(fetch.to);
  if (paused != paused_until_.end() && env_.now().monotonic < paused->second) return false;
  if (lacks_segments(checkpoints_.newest_snapshot_file())) return true;
  need_snapshot_file_();
  return false;
}

void SnapshotSender::want(const raft::SendSnapshot& request, Index desired) {
  // After takes_over(), each late acknowledgement of entries makes the core ask again.
  if (const auto begun = transfers_.find(request.to);
      begun != transfers_.end() && !begun->second.pulled && begun->second.idle_ticks == 0) {
    begun->second.request = request;
    return;
  }
  // The last transfer may have failed for lack of space, so the next one brings the latest trims.
  const auto paused = paused_until_.find(request.to);
  if (paused != paused_until_.end() && env_.now().monotonic < paused->second)
    desired = log_.last().index;
  // What follows the snapshot file has to be sent as entries. A file from an earlier term may also
  // be older than that of a transfer which the follower could resume. open() runs after this write.
  const Index newest = checkpoints_.newest_snapshot_file();
  const bool outdated =
      feature_level_() >= kColumnSnapshotsLevel &&
      (newest < desired || log_.count_segments(newest, log_.last().index).compressed > 0 ||
       log_.id_at(newest).value_or(LogId()).term < log_.last().term);
  Transfer& transfer = transfers_[request.to];
  transfer = {.request = request, .number = ++last_number_};
  transfer.needs_newer_file = outdated && checkpoints_.busy();
  if (outdated && !checkpoints_.busy()) need_snapshot_file_();
  open(transfer);
}

void SnapshotSender::open(Transfer& transfer) {
  auto out = std::make_shared<OpenedSnapshotFile>();
  transfer.busy = true;
  ++reads_started_;
  // The background pool serializes this with snapshot file writes, which delete old files.
  env_.run(
      Pool::kBackground,
      [this, out] { return open_snapshot_file(checkpoints_.snapshot_files(), incarnation_, *out); },
      lifetime_.guard([this, out, to = transfer.request.to,
                       number = transfer.number](const Result<void>& outcome) {
        ++reads_done_;
        Transfer* const current_transfer = find(to, number);
        if (current_transfer == nullptr) return;
        current_transfer->busy = false;
        const bool outdated = std::exchange(current_transfer->needs_newer_file, false);
        if (!outdated && outcome && out->source && out->config) {
          opened(*current_transfer, std::move(out->source), out->config->membership);
        } else {
          // The next tick retries.
          need_snapshot_file_();
        }
      }));
}

void SnapshotSender::opened(Transfer& transfer,
                            std::shared_ptr<const storage::SnapshotFileSource> snapshot_file,
                            const raft::Membership& membership) {
  const LogId applied = snapshot_file->info().applied;
  if (applied.index.next() < log_.first_index()) return need_snapshot_file_();
  // The newest file is corrupt, and takes_over() would keep counting on it.
  if (applied.index < checkpoints_.newest_snapshot_file()) need_snapshot_file_();
  transfer.idle_ticks = 0;
  transfer.snapshot_file = std::move(snapshot_file);
  transfer.snapshot = {.id = applied, .membership = membership};
  env_.report(Severity::kInfo,
              fmt::format("group {}: sending node {} a snapshot up to entry {}", group_.value(),
                          transfer.request.to.node.value(), applied.index.value()));
}

void SnapshotSender::offer(const Transfer& transfer, const raft::Core& core) {
  const storage::SnapshotFileInfo& info = transfer.snapshot_file->info();
  send(net::SnapshotOffer{
      .from = self_,
      .to = transfer.request.to,
      .term = core.term(),
      .session = transfer.request.session,
      .recovery = core.recovery(),
      .snapshot = transfer.snapshot,
      .last = {.id = info.applied, .chain = info.chain, .append_time = info.append_time},
      .snapshot_file_bytes = transfer.snapshot_file->bytes()});
}

bool SnapshotSender::advance_transfer(Transfer& transfer, const raft::Core& core) {
  if (!transfer.snapshot_file) {
    if (transfer.busy) return true;
    if (++transfer.idle_ticks > kIdleTicks) return false;
    open(transfer);
  } else if (transfer.held) {
    // While a pull is held, this counts how long it has waited, and causes no timeout.
    ++transfer.idle_ticks;
    if (transfer.busy) return true;
    net::SnapshotPull pull = *std::move(transfer.held);
    transfer.held.reset();
    serve(transfer, std::move(pull));
  } else if (++transfer.idle_ticks > kIdleTicks) {
    return false;
  } else if (!transfer.pulled && transfer.idle_ticks % kOfferTicks == 1) {
    offer(transfer, core);
  }
  return true;
}

void SnapshotSender::report_timeout(const Transfer& transfer) const {
  const std::string_view reason =
      transfer.snapshot_file ? "that node has stopped requesting chunks; see its log"
                             : "no recent snapshot file can be opened; check this node's disk";
  env_.report(Severity::kWarn,
              fmt::format("group {}: the snapshot for node {} timed out, because {}",
                          group_.value(), transfer.request.to.node.value(), reason));
}

void SnapshotSender::tick(const raft::Core& core) {
  self_ = core.self();
  const std::vector<raft::PeerStatus> peers = core.peers();
  const MonotonicTime pause_end = env_.now().monotonic + kPauseAfterTransfer;
  std::vector<raft::SendSnapshot> failed;
  for (auto at = transfers_.begin(); at != transfers_.end();) {
    Transfer& transfer = at->second;
    const auto peer = std::ranges::find(peers, at->first, &raft::PeerStatus::replica);
    if (peer == peers.end() || peer->state != raft::ProgressState::kSnapshot) {
      const bool has_it = transfer.snapshot_file && peer != peers.end() &&
                          peer->match >= transfer.snapshot.id.index;
      if (has_it) {
        ++sent_;
        paused_until_[at->first] = pause_end;
      }
      at = transfers_.erase(at);
      continue;
    }
    if (advance_transfer(transfer, core)) {
      ++at;
      continue;
    }
    // A follower that was merely down may have a snapshot as soon as it returns.
    if (transfer.pulled || !transfer.snapshot_file) {
      // The core retries at once, so only the first of a series of failures is logged.
      if (std::exchange(paused_until_[at->first], pause_end) <= env_.now().monotonic)
        report_timeout(transfer);
    }
    failed.push_back(transfer.request);
    at = transfers_.erase(at);
  }
  for (const raft::SendSnapshot& each : failed) failed_(each);
}

void SnapshotSender::on_pull(net::SnapshotPull pull) {
  const auto found = transfers_.find(pull.from);
  if (found == transfers_.end()) return;
  Transfer& transfer = found->second;
  if (!transfer.snapshot_file || pull.session != transfer.request.session ||
      pull.snapshot != transfer.snapshot.id) {
    return;
  }
  // A repeated pull keeps the waiting time of the held one.
  if (!transfer.held) transfer.idle_ticks = 0;
  transfer.pulled = true;
  transfer.held.reset();
  if (!transfer.busy) serve(transfer, std::move(pull));
}

void SnapshotSender::serve(Transfer& transfer, net::SnapshotPull pull) {
  const bool chunk = pull.want == net::SnapshotPull::Want::kLog ||
                     pull.want == net::SnapshotPull::Want::kSnapshotFile;
  if (chunk && !admits_chunk(pace_, env_.now().monotonic, transfer.idle_ticks)) {
    transfer.held = std::move(pull);
    return;
  }
  transfer.idle_ticks = 0;
  switch (pull.want) {
    case net::SnapshotPull::Want::kNothing:
      return;
    case net::SnapshotPull::Want::kPosition:
      return send_position(transfer, std::move(pull));
    case net::SnapshotPull::Want::kLog:
      return send_log(transfer, pull);
    case net::SnapshotPull::Want::kSnapshotFile:
      return send_snapshot_file(transfer, pull);
  }
}

template <class Body>
void SnapshotSender::send_later(Transfer& transfer, const std::shared_ptr<Body>& body, Work read) {
  body->from = self_;
  body->to = transfer.request.to;
  body->session = transfer.request.session;
  body->snapshot = transfer.snapshot.id;
  transfer.busy = true;
  ++reads_started_;
  env_.run(Pool::kRead, std::move(read),
           lifetime_.guard([this, body, number = transfer.number](const Result<void>& outcome) {
             ++reads_done_;
             charge_chunk(pace_, env_.now().monotonic, chunk_size_of(*body));
             Transfer* const current_transfer = find(body->to, number);
             if (current_transfer == nullptr) return;
             current_transfer->busy = false;
             if (outcome) return send(std::move(*body));
             if (outcome.error().code() == Errc::kCorrupt) return corrupt_(outcome.error());
             // The follower retries.
             if (outcome.error().code() != Errc::kOverloaded) {
               env_.report(
                   Severity::kWarn,
                   fmt::format("group {}: cannot send a snapshot to node {}: {}", group_.value(),
                               body->to.node.value(), outcome.error().describe()));
             }
           }));
}

void SnapshotSender::send_position(Transfer& transfer, net::SnapshotPull pull) {
  std::erase_if(pull.known, [&](const storage::LogPosition& position) {
    return position.id.index > transfer.snapshot.id.index;
  });
  auto body = std::make_shared<net::SnapshotLogChunk>();
  auto search =
      std::make_shared<storage::PositionSearch>(log_.find_position(std::move(pull.known)));
  send_later(transfer, body, [body, search]() -> Result<void> {
    TRY_ASSIGN(found, (*search)());
    body->after = found.value_or(storage::LogPosition{});
    return {};
  });
}

void SnapshotSender::send_log(Transfer& transfer, const net::SnapshotPull& pull) {
  const Index last = transfer.snapshot.id.index;
  auto body = std::make_shared<net::SnapshotLogChunk>();
  body->after = pull.known.front();
  if (body->after.id.index >= last) return;
  auto read = std::make_shared<storage::LogChunkRead>(
      log_.read_for_snapshot(body->after.id.index, last, chunk_bytes_, pull.column_files));
  send_later(transfer, body, [body, read]() -> Result<void> {
    TRY_ASSIGN(chunk, (*read)());
    body->items = std::move(chunk.items);
    body->file = std::move(chunk.file);
    return {};
  });
}

void SnapshotSender::send_snapshot_file(Transfer& transfer, const net::SnapshotPull& pull) {
  auto body = std::make_shared<net::SnapshotFileChunk>();
  body->from_byte = pull.snapshot_file_from;
  send_later(transfer, body,
             [body, snapshot_file = transfer.snapshot_file, most = chunk_bytes_]() -> Result<void> {
               TRY_ASSIGN(bytes, snapshot_file->read(body->from_byte, most));
               body->bytes = Payload(std::move(bytes));
               return {};
             });
}

std::optional<Index> SnapshotSender::pinned() const {
  std::optional<Index> lowest;
  for (const auto& [to, transfer] : transfers_) {
    if (!transfer.snapshot_file) continue;
    const Index index = transfer.snapshot.id.index;
    lowest = lowest ? std::min(*lowest, index) : index;
  }
  return lowest;
}

}  // namespace lignum::server
