// The part of DataGroup that opens and drops shards and gives their space back; see data_group.h.

#include <cstdint>
#include <expected>
#include <limits>
#include <optional>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "net/routing/sections.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/group/data_group.h"
#include "server/group/requests.h"
#include "server/replica/upkeep.h"
#include "server/shard/shard_state.h"
#include "storage/log/log.h"

namespace lignum::server {

Result<std::optional<LogId>> DataGroup::propose_opens(const std::vector<ShardSettings>& wanted) {
  std::optional<LogId> last;
  for (const ShardSettings& settings : wanted) {
    const Shard* shard = state_->find(settings.key);
    if (shard != nullptr && shard->retention_ms == settings.retention_ms &&
        shard->retention_bytes == settings.retention_bytes) {
      continue;
    }
    if (shard == nullptr && state_->shards().size() >= ShardState::kShardsMax) {
      return fail(Errc::kOverloaded, "the group holds as many shards as it may");
    }
    // New settings of an open shard may be what frees a full disk.
    const EntryUse use = shard == nullptr ? EntryUse::kTakesSpace : EntryUse::kGivesSpaceBack;
    Payload command = encode_open_shard(settings);
    if (shard == nullptr && net::section_of(settings.key) > 0) {
      // It was taken before it was listed, so a recovery from a lost quorum has lost it.
      Shard before;
      before.next = settings.start;
      before.retention_ms = settings.retention_ms;
      before.retention_bytes = settings.retention_bytes;
      command = encode_take_shard(settings.key, before, settings.after);
    }
    TRY_ASSIGN(id, propose_command(std::move(command), use, settings.after + 1));
    last = id;
  }
  return last;
}

void DataGroup::open_shards(const std::vector<ShardSettings>& wanted,
                            std::int64_t deadline_monotonic_us, Reply<Done> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  answer_after(propose_opens(wanted), deadline_monotonic_us, std::move(reply));
}

Result<std::optional<LogId>> DataGroup::propose_drops(const net::RoutingTable& table) {
  std::optional<LogId> last;
  for (const auto& [key, shard] : state_->shards()) {
    if (!table.is_deleted(key.stream)) continue;
    TRY_ASSIGN(id, propose_command(encode_drop_shard(key), EntryUse::kGivesSpaceBack));
    admission_.dropping(key, id);
    last = id;
  }
  return last;
}

void DataGroup::reconcile(const std::vector<ShardSettings>& wanted, const net::RoutingTable& table,
                          std::int64_t deadline_monotonic_us, Reply<Done> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  // What is dropped may make the room that is missing for what is to be opened.
  const auto dropped = propose_drops(table);
  const auto opened = propose_opens(wanted);
  mover_.look_at_all();
  answer_after(dropped && (!opened || *opened) ? opened : dropped, deadline_monotonic_us,
               std::move(reply));
}

bool DataGroup::disk_full() const {
  // Since then the log has gone on trying.
  const auto& error = replica_.log().prepare_error();
  return disk_full_ && error && error->code() == Errc::kNoSpace;
}

void DataGroup::on_restored() {
  forget_below_starts();
  reader_.on_restored();
  changes_.on_restored();
  mover_.on_restored();
}

void DataGroup::forget_sizes() {
  for (const auto& [key, shard] : state_->shards()) sizes_.forget(key);
}

void DataGroup::forget_below_starts() {
  if (replica_.log().last().index > replica_.applied().index) return;
  starts_untold_ = false;
  for (const ShardKey key : replica_.log().shards()) forget_below_start(key);
}

// Tells the log what no reader needs any more.
void DataGroup::forget_below_start(ShardKey key) {
  const Shard* shard = state_->find(key);
  if (shard == nullptr) sizes_.forget(key);
  if (shard != nullptr && shard->start == Offset(0)) return;
  replica_.log().set_shard_start(
      key, shard == nullptr ? Offset(std::numeric_limits<std::uint64_t>::max()) : shard->start,
      replica_.applied().index);
  retainer_.space_freed();
}

}  // namespace lignum::server
