// The commands of MetaState that delete a stream, undo that, and end the wait of a pending deletion
// (docs/design/0063-undo.md). A deleted stream keeps its ID and its shards under another name, so
// the data groups and backups treat it like any other until it is purged.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/placement.h"
#include "server/state/meta/stream_config.h"

namespace lignum::server {

MetaOutcome MetaState::delete_stream(const schema::DeleteStream& command) {
  const std::string& name = command.name();
  const net::StreamRoute* const stream = find(name);
  if (stream == nullptr) {
    return Error(Errc::kNotFound, fmt::format("stream '{}' does not exist", name));
  }
  const StreamId id = stream->id;
  if (command.id() != 0 && command.id() != id.value()) {
    return Error(
        Errc::kNotFound,
        fmt::format("stream '{}' has another ID than {}, and was not deleted", name, command.id()));
  }
  if (!command.has_pending()) {
    purge(id);
    return StreamDeleted{.id = id};
  }
  if (stream->is_deleted()) return StreamDeleted{.id = id, .pending = stream->pending};
  hide(id, net::decode_pending(command.pending()));
  return StreamDeleted{.id = id, .pending = stream->pending, .purged = purge_beyond_quota(id)};
}

void MetaState::add_to_quota(const net::StreamRoute& stream) {
  if (!stream.pending || !stream.is_deleted()) {
    shards_by_creator_[stream.creator] += stream.target_shards();
    return;
  }
  DeletedStreams& deleted = deleted_by_creator_[stream.creator];
  deleted.shards += stream.target_shards();
  deleted.by_due.emplace(stream.pending->due, stream.id);
}

void MetaState::remove_from_quota(const net::StreamRoute& stream) {
  if (!stream.pending || !stream.is_deleted()) {
    std::uint64_t& owned_shards = shards_by_creator_.at(stream.creator);
    owned_shards -= stream.target_shards();
    if (owned_shards == 0) shards_by_creator_.erase(stream.creator);
    return;
  }
  DeletedStreams& deleted = deleted_by_creator_.at(stream.creator);
  deleted.shards -= stream.target_shards();
  deleted.by_due.erase({stream.pending->due, stream.id});
  if (deleted.by_due.empty()) deleted_by_creator_.erase(stream.creator);
}

void MetaState::release_name(const net::StreamRoute& stream) {
  by_name_.erase(stream.name);
  remove_from_quota(stream);
  documents_.unmark({.list = "streams", .id = stream.name});
}

void MetaState::hide(StreamId id, const net::PendingDeletion& pending) {
  net::StreamRoute& stream = streams_.at(id);
  release_name(stream);
  stream.name = net::deleted_name(stream.name, id);
  stream.pending = pending;
  by_name_.emplace(stream.name, id);
  add_to_quota(stream);
  metadata_changed(id);
}

void MetaState::purge(StreamId id) {
  release_name(streams_.at(id));
  streams_.erase(id);
  metadata_changed(id);
}

// A user's deleted streams have a second quota of the same size. So deleting all streams by mistake
// can be undone, but a program that creates and deletes them in a loop fills no group. The last few
// always stay, because an operator may delete a recreated stream to make way for the undo.
std::vector<std::string> MetaState::purge_beyond_quota(StreamId newest) {
  constexpr std::size_t kAlwaysKept = 4;
  const std::string& creator = streams_.at(newest).creator;
  const auto limit = shard_quota(creator);
  if (!limit) return {};
  const DeletedStreams& deleted = deleted_by_creator_.at(creator);
  std::vector<std::string> purged;
  while (deleted.by_due.size() > kAlwaysKept && deleted.shards > *limit) {
    // After the window was shortened, the newest may be due first.
    auto oldest = deleted.by_due.begin();
    if (oldest->second == newest) ++oldest;
    const StreamId id = oldest->second;
    purged.push_back(streams_.at(id).name);
    purge(id);
  }
  return purged;
}

Result<StreamId> MetaState::find_undoable(std::string_view name) const {
  if (const net::StreamRoute* const stream = find(name); stream != nullptr && stream->pending)
    return stream->id;
  constexpr std::size_t kShownMax = 5;
  const std::string prefix = std::string(name) + "~";
  std::vector<std::string_view> names;
  for (auto each = by_name_.lower_bound(prefix);
       each != by_name_.end() && each->first.starts_with(prefix) && names.size() < kShownMax;
       ++each) {
    names.emplace_back(each->first);
  }
  if (names.size() == 1) return find(names.front())->id;
  if (names.empty()) {
    return fail(Errc::kNotFound,
                fmt::format("there is nothing to undo for stream '{}': no deletion and no lower "
                            "retention is pending. A backup may still have its records",
                            name));
  }
  return fail(Errc::kInvalidArgument,
              fmt::format("several deleted streams were called '{}', such as {}; choose one from "
                          "'logctl streams ls --deleted'",
                          name, fmt::join(names, " and ")));
}

MetaOutcome MetaState::undo_stream(const schema::UndoStream& command) {
  const auto id = find_undoable(command.name());
  if (!id) return id.error();
  net::StreamRoute& stream = streams_.at(*id);
  StreamUndone undone{.id = *id, .was_deleted = stream.is_deleted()};
  if (undone.was_deleted) {
    const std::string name(net::original_name(stream.name));
    const net::StreamRoute* const holder = find(name);
    if (holder != nullptr && !command.has_replace()) {
      return Error(Errc::kAlreadyExists,
                   fmt::format("a new stream has taken the name '{}'; --replace deletes that one "
                               "instead, which can also be undone",
                               name));
    }
    std::size_t shards = stream.target_shards();
    if (holder != nullptr && holder->creator == stream.creator)
      shards -= std::min(shards, holder->target_shards());
    if (auto fits = check_shard_quota(stream.creator, static_cast<std::uint32_t>(shards)); !fits)
      return fits.error();
    if (holder != nullptr) {
      undone.replaced = holder->id;
      hide(holder->id, net::decode_pending(command.replace()));
    }
    release_name(stream);
    stream.name = name;
    stream.returned_as =
        std::exchange(next_stream_, StreamId(next_stream_.value() + kIdsPerStream));
    by_name_.emplace(name, *id);
    add_to_quota(stream);
  }
  stream.pending.reset();
  metadata_changed(*id);
  if (undone.replaced != StreamId()) undone.purged = purge_beyond_quota(undone.replaced);
  return undone;
}

MetaOutcome MetaState::end_pending(const schema::EndPending& command) {
  const StreamId id(command.stream());
  const auto found = streams_.find(id);
  const auto pending = found == streams_.end() ? std::nullopt : found->second.pending;
  // An undo may have been committed since the leader found the wait to be over.
  if (!pending || pending->due != wall_time(command.due_us()))
    return Error(Errc::kNotFound, "that deletion is no longer pending");
  if (found->second.is_deleted()) {
    purge(id);
    return StreamDeleted{.id = id};
  }
  auto updated = update_stream(found->second, {.retention_ms = pending->retention_ms,
                                               .retention_bytes = pending->retention_bytes});
  if (!updated) return updated.error();
  replace_stream(*std::move(updated));
  return StreamChanged{.id = id};
}

}  // namespace lignum::server
