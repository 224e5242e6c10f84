#include "server/replica/repair/repair_source.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "net/peer/repair_messages.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "storage/format/log_position.h"
#include "storage/node/snapshot_file.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

namespace {

using RepairStatus = net::RepairReply::RepairStatus;
using Source = std::shared_ptr<const storage::SnapshotFileSource>;

struct SnapshotFileRange {
  Source source;
  net::RepairSnapshotFile reply;
};

Result<Source> open_snapshot_file(const RepairSource::Deps& deps, Index least) {
  TRY_ASSIGN(names, storage::list_snapshot_files(deps.snapshot_files));
  // The file name gives the index, which avoids verifying a file that is too old.
  if (names.empty() || names.front() < storage::snapshot_file_name(least)) return Source();
  TRY_ASSIGN(source, storage::SnapshotFileSource::open_newest(
                         deps.snapshot_files, deps.incarnation, [] {},
                         [](std::string_view, std::string_view) { return Result<void>(); }));
  if (source && source->info().applied.index < least) source.reset();
  return Source(std::move(source));
}

// Runs on the pool. `held` is the open snapshot file.
Result<void> read_snapshot_file(const RepairSource::Deps& deps,
                                const net::RepairSnapshotFileRequest& request, const Source& held,
                                SnapshotFileRange& out) {
  out.source = held;
  const bool of_use = held && held->info().applied.index >= request.least;
  // A new or restarted transfer gets a freshly verified file.
  const bool started = of_use && request.snapshot_file == held->info().applied;
  if (!started) {
    TRY_ASSIGN(source, open_snapshot_file(deps, request.least));
    out.source = std::move(source);
  }
  if (!out.source) return {};
  net::RepairSnapshotFile& reply = out.reply;
  reply.snapshot_file = out.source->info().applied;
  reply.snapshot_file_bytes = out.source->bytes();
  // If the file differs from the one that the transfer began with, start at byte 0.
  const bool goes_on = request.snapshot_file == reply.snapshot_file;
  reply.from_byte = goes_on ? std::min(request.from_byte, reply.snapshot_file_bytes) : 0;
  TRY_ASSIGN(bytes, out.source->read(reply.from_byte, deps.chunk_bytes));
  reply.bytes = Payload(std::move(bytes));
  return {};
}

}  // namespace

void finish_repair_reply(net::RepairReply& reply) {
  if (reply.items.empty()) return;
  const storage::RetainedItem& first = reply.items.front();
  const Term term = first.skip_to ? first.skip_to->id.term : first.entry.header.term;
  if (term < reply.after.id.term) return reply.items.clear();
  reply.status = RepairStatus::kItems;
}

RepairSource::RepairSource(Deps deps) : deps_(std::move(deps)) {}

template <class Reply>
void RepairSource::send(Reply reply) {
  deps_.env.send(
      {.group = deps_.group, .incarnation = deps_.incarnation, .body = std::move(reply)});
}

void RepairSource::on_request(const net::RepairRequest& request) {
  // Serve one request per member at a time. The member retries this one.
  if (busy_.contains(request.from)) return;
  net::RepairReply reply{.from = request.to,
                         .to = request.from,
                         .number = request.number,
                         .recovery = deps_.core.recovery(),
                         .status = RepairStatus::kNothing,
                         .after = request.after,
                         .committed = deps_.applied()};
  // This member has heard of a recovery, but its log still has the history from before it.
  if (deps_.core.missed_recovery()) reply.recovery = deps_.core.membership().recovery;
  if (request.last) return serve(request, std::move(reply));
  if (deps_.core.role() != raft::Role::kLeader) return send(std::move(reply));
  busy_.insert(request.from);
  deps_.confirm(lifetime_.guard([this, reply](const Result<void>& confirmed) {
    busy_.erase(reply.to);
    if (confirmed) serve_log_end(reply);
  }));
}

void RepairSource::serve(const net::RepairRequest& request, net::RepairReply reply) {
  const Index to = std::min(request.last.value_or(Index()), deps_.log.durable());
  if (request.after.id.index >= to) return send(std::move(reply));
  auto retained = deps_.log.read_retained(request.after.id.index, to, deps_.chunk_bytes);
  // If the range ends inside a hole, none of it is retained, and the reply describes the hole.
  auto hole = deps_.log.read_retained(request.after.id.index, deps_.log.durable(), 1);
  read(std::move(reply),
       [retained = std::move(retained),
        hole = std::move(hole)](net::RepairReply& out) mutable -> Result<void> {
         TRY_ASSIGN(items, retained());
         if (items.empty()) {
           TRY_ASSIGN(wider, hole());
           items = std::move(wider);
         }
         out.items = std::move(items);
         return {};
       });
}

void RepairSource::serve_log_end(net::RepairReply reply) {
  const Index after = reply.after.id.index;
  if (deps_.core.role() != raft::Role::kLeader) return send(std::move(reply));
  reply.end = deps_.core.last().index;
  if (after >= reply.end) {
    reply.status = RepairStatus::kEnd;
    return send(std::move(reply));
  }
  // If the position has been cleaned, it is impossible to tell whether the logs diverge there.
  const Index first = deps_.log.first_index();
  if (after.next() < first) {
    reply.status = RepairStatus::kCleaned;
    reply.end = Index(first.value() - 1);
    return send(std::move(reply));
  }
  const Index to = deps_.log.durable();
  if (after >= to) return send(std::move(reply));
  auto search = deps_.log.find_position({reply.after});
  auto retained = deps_.log.read_retained(after, to, deps_.chunk_bytes);
  read(std::move(reply),
       [search = std::move(search),
        retained = std::move(retained)](net::RepairReply& out) mutable -> Result<void> {
         TRY_ASSIGN(found, search());
         if (!found) {
           out.status = RepairStatus::kEnd;
           return {};
         }
         TRY_ASSIGN(items, retained());
         out.items = std::move(items);
         return {};
       });
}

void RepairSource::read(net::RepairReply reply,
                        MoveOnlyFunction<Result<void>(net::RepairReply&)> fill) {
  busy_.insert(reply.to);
  auto out = std::make_shared<net::RepairReply>(std::move(reply));
  auto outcome = std::make_shared<Result<void>>();
  deps_.env.run(
      Pool::kRead,
      [out, outcome, fill = std::move(fill)]() mutable -> Result<void> {
        *outcome = fill(*out);
        return {};
      },
      lifetime_.guard([this, out, outcome](const Result<void>& ran) {
        busy_.erase(out->to);
        if (ran && !*outcome && outcome->error().code() == Errc::kCorrupt) {
          deps_.on_corruption(outcome->error());
        }
        // Do not reply after a read error, which does not mean that the entries are absent.
        if (!ran || !*outcome) return;
        finish_repair_reply(*out);
        send(std::move(*out));
      }));
}

void RepairSource::on_request(const net::RepairSnapshotFileRequest& request) {
  if (deps_.core.missed_recovery()) return;
  // The member retries the request.
  if (reads_snapshot_file_) return;
  reads_snapshot_file_ = true;
  idle_ticks_ = 0;
  auto chunk = std::make_shared<SnapshotFileRange>();
  chunk->reply = {.from = request.to,
                  .to = request.from,
                  .number = request.number,
                  .recovery = deps_.core.recovery()};
  // The background pool serializes this with snapshot file writes, which delete old files.
  deps_.env.run(
      Pool::kBackground,
      [this, request, chunk, held = snapshot_file_] {
        return read_snapshot_file(deps_, request, held, *chunk);
      },
      lifetime_.guard([this, chunk, least = request.least](const Result<void>& outcome) {
        reads_snapshot_file_ = false;
        // The error may be transient, so do not reply that there is no file.
        if (!outcome) return;
        snapshot_file_ = chunk->source;
        if (!snapshot_file_) deps_.need_snapshot_file(least);
        send(std::move(chunk->reply));
      }));
}

void RepairSource::tick() {
  if (snapshot_file_ && !reads_snapshot_file_ && ++idle_ticks_ > kIdleTicks) snapshot_file_.reset();
}

}  // namespace lignum::server
