#include "server/replica/repair/snapshot_fetcher.h"

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/peer/repair_messages.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/format/log_position.h"
#include "storage/node/snapshot_file.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

SnapshotFetcher::SnapshotFetcher(Deps deps)
    : deps_(std::move(deps)),
      // Start from the clock, so that replies to an earlier fetcher's requests cannot match.
      number_(static_cast<std::uint64_t>(to_micros(deps_.env.now().wall))) {}

void SnapshotFetcher::begin(std::vector<ReplicaId> peers, Index least) {
  CHECK(!in_progress() && !peers.empty());
  peers_ = std::move(peers);
  peer_ = 0;
  min_index_ = least;
  tries_ = 0;
  snapshot_file_.reset();
  bytes_ = 0;
  first_number_ = number_ + 1;
  staged_ = std::make_shared<Staged>();
  send_request();
}

void SnapshotFetcher::send_request() {
  ticks_left_ = kReplyTimeoutTicks;
  deps_.env.send({.group = deps_.group,
                  .incarnation = deps_.incarnation,
                  .body = net::RepairSnapshotFileRequest{.from = deps_.self,
                                                         .to = peers_[peer_],
                                                         .number = ++number_,
                                                         .least = min_index_,
                                                         .snapshot_file = snapshot_file_,
                                                         .from_byte = bytes_}});
}

void SnapshotFetcher::try_next_peer() {
  tries_ = 0;
  // Each member writes its own snapshot files, so a partial download cannot be resumed from
  // another.
  snapshot_file_.reset();
  bytes_ = 0;
  first_number_ = number_ + 1;
  if (++peer_ < peers_.size()) return send_request();
  end(std::nullopt);
}

void SnapshotFetcher::drop() {
  peers_.clear();
  ticks_left_.reset();
  staged_.reset();
}

void SnapshotFetcher::end(const std::optional<storage::LogPosition>& position) {
  drop();
  deps_.done(position);
}

void SnapshotFetcher::receive(const net::RepairSnapshotFile& chunk) {
  // Also accept replies to earlier attempts, because opening a snapshot file may be slow.
  const bool requested = chunk.number >= first_number_ && chunk.number <= number_;
  if (!ticks_left_ || !requested || chunk.from != peers_[peer_]) return;
  const bool none = chunk.snapshot_file_bytes == 0 || chunk.bytes.empty() ||
                    chunk.snapshot_file.index < min_index_;
  if (none || chunk.recovery < deps_.recovery) {
    if (chunk.number == number_) try_next_peer();
    return;
  }
  if (snapshot_file_ != chunk.snapshot_file) {
    if (chunk.from_byte != 0) return;
    snapshot_file_ = chunk.snapshot_file;
    bytes_ = 0;
  }
  if (chunk.from_byte != bytes_) return;
  add(chunk);
}

void SnapshotFetcher::add(const net::RepairSnapshotFile& chunk) {
  ticks_left_.reset();
  deps_.run(
      [this, staged = staged_, chunk] { return add_on_pool(deps_, min_index_, *staged, chunk); },
      [this, staged = staged_, size = chunk.bytes.size()](const Result<void>& outcome) {
        const Errc code = outcome ? Errc{} : outcome.error().code();
        if (code == Errc::kNoSpace || code == Errc::kIo) {
          drop();
          return deps_.failed(outcome.error());
        }
        if (!outcome && code != Errc::kOverloaded) {
          deps_.env.report(
              Severity::kWarn,
              fmt::format("group {}: cannot fetch a snapshot file from another member: {}",
                          deps_.group.value(), outcome.error().describe()));
          return try_next_peer();
        }
        tries_ = 0;
        if (outcome) bytes_ += size;
        if (staged->position) return end(staged->position);
        send_request();
      });
}

Result<void> SnapshotFetcher::add_on_pool(const Deps& deps, Index least, Staged& staged,
                                          const net::RepairSnapshotFile& chunk) {
  if (!staged.directory) {
    TRY_ASSIGN(directory, deps.directory());
    staged.directory = std::move(directory);
  }
  if (chunk.from_byte == 0) {
    staged.snapshot_file.reset();
    TRY_ASSIGN(snapshot_file, storage::StagedSnapshotFile::create(*staged.directory));
    staged.snapshot_file = std::move(snapshot_file);
  }
  TRY(staged.snapshot_file->append(chunk.bytes.bytes()));
  if (chunk.from_byte + chunk.bytes.size() < chunk.snapshot_file_bytes) return {};
  TRY_ASSIGN(info, staged.snapshot_file->finish(
                       [](std::string_view, std::string_view) { return Result<void>(); }));
  if (info.group != deps.group || info.incarnation != deps.incarnation ||
      info.applied != chunk.snapshot_file || info.applied.index < least) {
    return fail(Errc::kCorrupt, "the received snapshot file is not the requested one");
  }
  staged.position = storage::LogPosition{
      .id = info.applied, .chain = info.chain, .append_time = info.append_time};
  return {};
}

void SnapshotFetcher::tick() {
  if (!ticks_left_ || --*ticks_left_ > 0) return;
  if (++tries_ < kTriesMax) return send_request();
  try_next_peer();
}

}  // namespace lignum::server
