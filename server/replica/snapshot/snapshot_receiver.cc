#include "server/replica/snapshot/snapshot_receiver.h"

#include <algorithm>
#include <bit>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string_view>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>
#include "net/peer/peer_message.h"
#include "net/peer/snapshot_messages.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "raft/config_history.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/replica/log_writer.h"
#include "server/replica/snapshot/checkpoints.h"
#include "storage/format/feature_level.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/staged_log.h"
#include "storage/log/transferable_log.h"
#include "storage/node/snapshot_file.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

namespace {

// Orders offers: a later one compares greater.
auto age_of(const net::SnapshotOffer& offer) {
  return std::tuple(offer.term, offer.session, offer.last.id.index);
}

// The leader's log may have taken all the space for appends, and must still fit on an equal disk.
// But a snapshot that is too large then keeps that space from the node's other groups, so only the
// second, fourth, eighth and so on of the attempts may take it.
bool attempt_uses_append_space(std::uint32_t failures) {
  return failures > 0 && std::has_single_bit(failures + 1);
}

Index end_of(const storage::RetainedItem& item) {
  return item.skip_to ? item.skip_to->id.index : item.entry.header.index;
}

// Returns the positions after which a snapshot up to `last` could continue, the best first. `stage`
// may be null.
std::vector<storage::LogPosition> known_positions(const storage::TransferableLog& log,
                                                  const storage::StagedLog* stage, Index last) {
  std::vector<storage::LogPosition> known;
  if (stage != nullptr) known.push_back(stage->position());
  for (const storage::LogPosition& position :
       log.boundaries(net::kSnapshotKnownMax - known.size())) {
    if (position.id.index <= last) known.push_back(position);
  }
  return known;
}

std::unexpected<Error> snapshot_mismatch() {
  return fail(Errc::kCorrupt,
              "the received snapshot file does not match the log that came with it");
}

}  // namespace

SnapshotReceiver::SnapshotReceiver(Deps deps) : deps_(std::move(deps)) {}

void SnapshotReceiver::receive(net::PeerMessage message, Term term, Index commit) {
  // A new transfer would overwrite the staged snapshot file that the installation is about to read.
  if (installing()) return;
  if (const auto* const offer = std::get_if<net::SnapshotOffer>(&message.body)) {
    if (offer->term >= term) on_offer(*offer, commit);
  } else if (auto* const log = std::get_if<net::SnapshotLogChunk>(&message.body)) {
    on_log(std::move(*log));
  } else if (const auto* const snapshot_file = std::get_if<net::SnapshotFileChunk>(&message.body)) {
    on_snapshot_file(*snapshot_file);
  }
}

void SnapshotReceiver::on_offer(const net::SnapshotOffer& offer, Index commit) {
  if (stopped_) return;
  // The leader repeats its offer, and a repetition must not restart the transfer.
  if (offer_ && age_of(offer) <= age_of(*offer_)) return;
  if (offer.last.id.index <= commit) {
    // The snapshot is not needed, which the core reports to the leader.
    if (!busy_) offer_to_core(offer);
    return;
  }
  if (busy_) {
    // A worker is using the staged files, so the offer waits until run() completes.
    if (!next_offer_ || age_of(*next_offer_) < age_of(offer)) next_offer_ = offer;
    return;
  }
  offer_ = offer;
  room_ = Room::kEnough;
  space_retries_ = 0;
  positioned_ = false;
  idle_ticks_ = 0;
  // The bytes of another snapshot file are useless. The staged log can be continued, even by
  // another leader, because it has only committed entries. It must not extend beyond the snapshot,
  // though (invariant D3).
  drop_snapshot_file();
  if (staged_->log && staged_->log->position().id.index > offer.last.id.index) drop_log();
  // The staged log may lack records that a compaction between the two snapshots has copied. A
  // leader at this level avoids the restart by writing a new snapshot file in its own term.
  if (offer.last.id.index < staged_for_ && deps_.feature_level() >= kColumnSnapshotsLevel) {
    drop_log();
  }
  staged_for_ = offer.last.id.index;
  pull();
}

bool SnapshotReceiver::matches_offer(const ReplicaId& from, std::uint64_t session,
                                     LogId snapshot) const {
  return !stopped_ && !busy_ && offer_ && offer_->from == from && offer_->session == session &&
         offer_->last.id == snapshot;
}

void SnapshotReceiver::send(net::SnapshotPull pull) {
  CHECK(offer_.has_value());
  pull.from = offer_->to;
  pull.to = offer_->from;
  pull.session = offer_->session;
  pull.snapshot = offer_->last.id;
  deps_.env.send({.group = deps_.group, .incarnation = deps_.incarnation, .body = std::move(pull)});
}

void SnapshotReceiver::pull_nothing() { send({.want = net::SnapshotPull::Want::kNothing}); }

bool SnapshotReceiver::wants_snapshot_file() const {
  CHECK(offer_.has_value());
  return room_ == Room::kNeeded || staged_->log->position().id.index == offer_->last.id.index;
}

void SnapshotReceiver::pull() {
  if (!offer_) return;
  const Index last = offer_->last.id.index;
  if (positioned_ && room_ != Room::kNeeded) {
    if (staged_->log->position().id.index == last) staged_->log->close_segment();
    // The next chunk waits for this, so that only one segment is plain at a time.
    if (staged_->log->needs_compression()) {
      return run([staged = staged_] { return staged->log->finish_segment(); }, [this] { pull(); },
                 Pool::kIdle);
    }
  }
  net::SnapshotPull pull;
  if (!positioned_) {
    pull.want = net::SnapshotPull::Want::kPosition;
    pull.known = known_positions(deps_.log, staged_->log.get(), last);
  } else if (received_ = staged_->log->position().id.index; !wants_snapshot_file()) {
    pull.want = net::SnapshotPull::Want::kLog;
    pull.known = {staged_->log->position()};
    if (deps_.feature_level() >= kColumnSnapshotsLevel) {
      pull.column_files = staged_->log->column_file_request();
    }
  } else if (staged_->snapshot_file_bytes == offer_->snapshot_file_bytes) {
    return room_ == Room::kNeeded ? make_room() : verify();
  } else {
    pull.want = net::SnapshotPull::Want::kSnapshotFile;
    pull.snapshot_file_from = staged_->snapshot_file_bytes;
  }
  send(std::move(pull));
}

void SnapshotReceiver::on_log(net::SnapshotLogChunk chunk) {
  if (!matches_offer(chunk.from, chunk.session, chunk.snapshot)) return;
  if (!positioned_) {
    if (chunk.items.empty() && !chunk.file) begin_at(chunk.after);
    return;
  }
  // Pulls are retried, so chunks can be duplicated or late. Only the one that continues the staged
  // log is accepted, and tick() requests a missing one again.
  if (wants_snapshot_file() || chunk.after != staged_->log->position()) return;
  CHECK(offer_.has_value());
  if (chunk.file && chunk.file->last <= offer_->last.id.index) return on_column_file(*chunk.file);
  if (chunk.items.empty() || end_of(chunk.items.back()) > offer_->last.id.index) return;
  deps_.log.extend(*staged_->log);
  auto items = std::make_shared<std::vector<storage::RetainedItem>>(std::move(chunk.items));
  run([staged = staged_, items] { return staged->log->add(*items); }, [this] { pull(); });
}

void SnapshotReceiver::on_column_file(const storage::ColumnFilePart& part) {
  storage::StagedLog& stage = *staged_->log;
  if (!stage.expects(part)) return;
  stage.close_segment();
  if (stage.needs_compression()) {
    return run([staged = staged_] { return staged->log->finish_segment(); },
               [this, part] { on_column_file(part); }, Pool::kIdle);
  }
  deps_.log.extend(stage);
  auto added = std::make_shared<Result<void>>();
  run(
      [staged = staged_, part, added] {
        *added = staged->log->add(part);
        // If the stage declines the file, the transfer continues with its entries. The leader
        // verifies those as it reads them, and so finds out if its own copy is corrupt.
        const bool declined = staged->log->column_file_request().declined_through == part.last;
        return declined ? Result<void>() : *added;
      },
      [this, added, last = part.last] {
        if (!*added && added->error().code() == Errc::kCorrupt) {
          deps_.env.report(
              Severity::kWarn,
              fmt::format("group {}: the segment that ends with entry {} arrived corrupt, so it is "
                          "requested again entry by entry: {}",
                          deps_.group.value(), last.value(), added->error().message()));
        }
        pull();
      });
}

void SnapshotReceiver::begin_at(const storage::LogPosition& after) {
  const bool continues_stage = staged_->log && staged_->log->position() == after;
  if (!continues_stage) {
    const std::vector<storage::LogPosition> own_boundaries =
        deps_.log.boundaries(net::kSnapshotKnownMax);
    // Ignore a reply to an earlier request: the segment is gone, or was never proposed.
    if (after != storage::LogPosition{} &&
        std::ranges::find(own_boundaries, after) == own_boundaries.end())
      return;
    drop_log();
    staged_->log = deps_.log.begin_stage(after);
    if (attempt_uses_append_space(unfitting_transfers_)) staged_->log->use_append_space();
    commit_at_begin_ = commit_;
  }
  positioned_ = true;
  pull();
}

void SnapshotReceiver::on_snapshot_file(const net::SnapshotFileChunk& chunk) {
  if (!matches_offer(chunk.from, chunk.session, chunk.snapshot) || !positioned_) return;
  CHECK(offer_.has_value());
  if (!wants_snapshot_file() || chunk.from_byte != staged_->snapshot_file_bytes) return;
  const std::uint64_t left = offer_->snapshot_file_bytes - staged_->snapshot_file_bytes;
  if (chunk.bytes.empty() || chunk.bytes.size() > left) return;
  run(
      [staged = staged_, snapshot_files = &deps_.checkpoints.snapshot_files(),
       bytes = chunk.bytes]() -> Result<void> {
        if (!staged->snapshot_file) {
          TRY_ASSIGN(snapshot_file, storage::StagedSnapshotFile::create(*snapshot_files));
          staged->snapshot_file = std::move(snapshot_file);
        }
        TRY(staged->snapshot_file->append(bytes.bytes()));
        staged->snapshot_file_bytes += bytes.size();
        return {};
      },
      [this] { pull(); });
}

bool SnapshotReceiver::retries(const Error& error) {
  if (error.code() == Errc::kOverloaded) return !staged_->log->broken();
  if (error.code() != Errc::kNoSpace) return false;
  storage::StagedLog& stage = *staged_->log;
  // Version 1.0 would take the freed records for corruption, so this waits for the finalization.
  const bool can_make_room = room_ == Room::kEnough &&
                             deps_.feature_level() >= kColumnSnapshotsLevel &&
                             !deps_.reader.shards().empty();
  // The snapshot file that make_room() needs may fit once the staged log is gone.
  const bool stage_in_the_way = room_ == Room::kNeeded && stage.position() != stage.after();
  if (stage.broken() || staged_->snapshot_file || stage_in_the_way) {
    // Unlike a refused reservation, a failed write may have been partial and cannot be repeated.
    // The next offer would fail in the same way, so this one starts over with the snapshot file.
    if (!can_make_room && !stage_in_the_way) return false;
    positioned_ = false;
    drop_all();
  } else {
    // Compressing the unfinished segment may free enough.
    stage.close_segment();
  }
  if (can_make_room) room_ = Room::kNeeded;
  return ++space_retries_ <= kSpaceRetriesMax;
}

void SnapshotReceiver::run(Work work, CopyableFunction<void()> then, Pool pool) {
  busy_ = true;
  compressing_ = pool == Pool::kIdle;
  deps_.env.run(pool, std::move(work),
                lifetime_.guard([this, then = std::move(then)](const Result<void>& outcome) {
                  busy_ = false;
                  idle_ticks_ = 0;
                  // stop() could not remove the files while the worker was using them.
                  if (stopped_) return drop_all();
                  if (outcome) {
                    // A column file can still be refused after its last part.
                    if (!staged_->log || staged_->log->column_file_request().from_byte == 0)
                      space_retries_ = 0;
                    then();
                  } else if (!retries(outcome.error())) {
                    give_up(outcome.error());
                  }
                  if (busy_ || !next_offer_) return;
                  const net::SnapshotOffer next = *next_offer_;
                  next_offer_.reset();
                  on_offer(next, Index());
                }));
}

void SnapshotReceiver::make_room() {
  CHECK(offer_.has_value());
  auto pairs = std::make_shared<StatePairs>();
  // Local records are about to be deleted according to this file's start offsets, so it is verified
  // as strictly as for an installation.
  run([this, staged = staged_, offer = *offer_,
       pairs] { return check_snapshot_file(*staged, deps_, offer, pairs.get()); },
      [this, pairs, offer = *offer_, shared = staged_->log->after().id] {
        room_ = Room::kMade;
        drop_snapshot_file();
        deps_.make_room(*pairs, offer, shared);
        pull();
      });
}

// Everything is synced and verified before the core sees the snapshot. Once the core has accepted
// it, the core has discarded its view of the old log and cannot go back.
void SnapshotReceiver::verify() {
  CHECK(offer_.has_value());
  run(
      [this, staged = staged_, offer = *offer_]() -> Result<void> {
        TRY(staged->log->finish());
        if (staged->log->position() != offer.last) return snapshot_mismatch();
        return check_snapshot_file(*staged, deps_, offer, nullptr);
      },
      [this] { verified(); });
}

Result<void> SnapshotReceiver::check_snapshot_file(Staged& staged, const Deps& deps,
                                                   const net::SnapshotOffer& offer,
                                                   StatePairs* pairs) {
  // The first chunk creates the file, so there is none if a faulty leader has offered 0 bytes.
  if (!staged.snapshot_file) return snapshot_mismatch();
  std::optional<raft::ConfigAt> config;
  const auto visit = [&](std::string_view key, std::string_view value) -> Result<void> {
    if (key == ConfiguredState::kKey) {
      TRY_ASSIGN(decoded, ConfiguredState::decode(value));
      config = std::move(decoded);
    } else if (pairs != nullptr) {
      pairs->emplace_back(key, value);
    }
    return {};
  };
  TRY_ASSIGN(info, staged.snapshot_file->finish(visit));
  const storage::LogPosition end{
      .id = info.applied, .chain = info.chain, .append_time = info.append_time};
  // Checksums show only that the file is intact. The core takes the position and the members from
  // the offer, whereas a restart takes them from the file, so the two must agree.
  if (info.group != deps.group || info.incarnation != deps.incarnation || end != offer.last ||
      !config || config->membership != offer.snapshot.membership) {
    return snapshot_mismatch();
  }
  return {};
}

void SnapshotReceiver::verified() {
  CHECK(offer_.has_value());
  const net::SnapshotOffer offer = *offer_;
  offer_.reset();
  // The leader repeats its offer.
  next_offer_.reset();
  positioned_ = false;
  // This only closes the file. The installation reads it again by its name.
  drop_snapshot_file();
  // A truncation may meanwhile have removed the segment after which the staged log begins. A
  // committed one can only have been freed by the cleaner, which leaves an ordinary hole.
  const storage::LogPosition& after = staged_->log->after();
  const std::vector<storage::LogPosition> own_boundaries = deps_.log.boundaries(SIZE_MAX);
  if (after.id.index > commit_at_begin_ &&
      std::ranges::find(own_boundaries, after) == own_boundaries.end()) {
    return drop_log();
  }
  offer_to_core(offer);
}

void SnapshotReceiver::give_up(const Error& why) {
  if (why.code() == Errc::kNoSpace) ++unfitting_transfers_;
  if (why.code() == Errc::kNoSpace && room_ == Room::kMade) ++space_failures_;
  const std::string_view advice = why.code() == Errc::kNoSpace
                                      ? "; if this persists, extend the disk, trim streams, or "
                                        "replace this node with an empty one"
                                      : "";
  deps_.env.report(Severity::kWarn, fmt::format("group {}: cannot receive a snapshot: {}{}",
                                                deps_.group.value(), why.describe(), advice));
  offer_.reset();
  positioned_ = false;
  drop_all();
}

void SnapshotReceiver::drop_snapshot_file() {
  staged_->snapshot_file.reset();
  staged_->snapshot_file_bytes = 0;
}

void SnapshotReceiver::drop_all() {
  drop_snapshot_file();
  drop_log();
}

void SnapshotReceiver::drop_log() {
  if (!staged_->log) return;
  deps_.env.run(
      Pool::kBackground,
      [log = std::shared_ptr<storage::StagedLog>(std::move(staged_->log))]() -> Result<void> {
        log->discard();
        return {};
      },
      // Any remaining files are orphans, which the next start deletes.
      [](const Result<void>&) {});
}

void SnapshotReceiver::tick(Index commit) {
  commit_ = commit;
  if (staged_for_ <= commit) unfitting_transfers_ = space_failures_ = 0;
  if (stopped_ || installing()) return;
  if (busy_) {
    // The leader keeps its log after the snapshot, and the originals of compactions, for as long as
    // it gets pulls. A hung disk here must not fill the leader's, so they end after five minutes.
    // The staged log is kept for a later offer.
    constexpr std::uint32_t kBusyTicksMax = 1500;
    if (offer_ && idle_ticks_ < kBusyTicksMax) {
      ++idle_ticks_;
      if (idle_ticks_ % kRetryTicks == 0) pull_nothing();
    }
    return;
  }
  if (!offer_) {
    // The log has caught up by replication, so no later offer can use the staged entries.
    if (staged_->log && staged_->log->position().id.index <= commit) drop_log();
    return;
  }
  ++idle_ticks_;
  if (offer_->last.id.index > commit && idle_ticks_ <= kGiveUpTicks) {
    if (idle_ticks_ % kRetryTicks == 0) pull();
    return;
  }
  if (offer_->last.id.index > commit) {
    deps_.env.report(Severity::kWarn,
                     fmt::format("group {}: timed out waiting for the next chunk of the snapshot "
                                 "from node {}, at entry {} of {}; waiting for a new offer",
                                 deps_.group.value(), offer_->from.node.value(), received().value(),
                                 offer_->last.id.index.value()));
  }
  offer_.reset();
  positioned_ = false;
  drop_snapshot_file();
  // The next offer may never come, and the node's other groups may lack space until then.
  if (attempt_uses_append_space(unfitting_transfers_)) drop_log();
}

void SnapshotReceiver::offer_to_core(const net::SnapshotOffer& offer) {
  installing_ = std::make_shared<Installing>();
  installing_->position = {
      .id = offer.last.id, .append_time = offer.last.append_time, .chain = offer.last.chain};
  // If the core wants the snapshot, accept() is called before this returns.
  deps_.ready(offer);
  // The core rejected the snapshot: it is from an earlier term, or the log has caught up.
  if (installing() && !installing_->accepted) installing_.reset();
}

void SnapshotReceiver::accept(LogId last) {
  CHECK(installing() && installing_->position.id == last);
  CHECK(!busy_ && staged_->log);
  installing_->accepted = true;
  installing_->stage = std::move(staged_->log);
}

// The state is read first, so that a read error leaves the old log in place. The file is renamed
// last: under its final name it proves that the log reached its entry, so a crash would make the
// old log appear corrupt. After a crash between the switch and the rename,
// Checkpoints::recover_snapshot_install() completes the installation.
LogWriter::Restore SnapshotReceiver::restore_work() {
  storage::Directory& snapshot_files = deps_.checkpoints.snapshot_files();
  const std::shared_ptr<Installing> installing = installing_;
  return {.before = [installing, &snapshot_files]() -> Result<void> {
            TRY(storage::read_staged_snapshot_file(
                snapshot_files, [&](std::string_view key, std::string_view value) -> Result<void> {
                  installing->pairs.emplace_back(key, value);
                  return {};
                }));
            return {};
          },
          .job = deps_.log.take_restore(std::move(installing_->stage)),
          .after =
              [installing, &snapshot_files] {
                return storage::install_staged_snapshot_file(snapshot_files,
                                                             installing->position.id.index);
              }};
}

Result<AppliedPosition> SnapshotReceiver::finish(StateMachine& machine) {
  const std::shared_ptr<Installing> installation = std::move(installing_);
  machine.reset();
  for (const auto& [key, value] : installation->pairs) TRY(machine.restore(key, value));
  ++installed_;
  unfitting_transfers_ = space_failures_ = 0;
  return installation->position;
}

void SnapshotReceiver::stop() {
  stopped_ = true;
  offer_.reset();
  next_offer_.reset();
  if (!busy_) return drop_all();
  if (!compressing_ || !staged_->log) return;
  // A repair, which may need this space, waits for the background pool but not for the idle pool.
  staged_->log->cancel();
  deps_.env.run(
      Pool::kBackground,
      [staged = std::exchange(staged_, std::make_shared<Staged>())]() -> Result<void> {
        staged->log->discard_finished();
        return {};
      },
      [](const Result<void>&) {});
}

}  // namespace lignum::server
