#pragma once

// Writes and opens the bundles of backup format 2 (docs/design/0057-tiering.md). A bundle holds one
// Raft group's batches for a range of append times. It is a compressed segment that belongs to no
// log, so the code that reads and searches a log works on it too.
//
// Its sidecar is a copy of its end, with everything but the records: a search reads it to decide
// whether it needs the bundle. docs/internals/log_format.md describes both.
//
// The functions here do no I/O, and any thread may call them.

#include <memory>
#include <span>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/key_extractor.h"
#include "storage/log/segment.h"

namespace lignum::storage {

// Returns a bundle of `batches`, after comparing it with them. There must be at least one
// (CHECKed). Their indexes, terms, group chains and `original` are not stored. Bundles with
// different `tier_version` differ. Takes about a second for 40 MB. Fails with kCorrupt if a batch
// fails its checksum, or if the append times do not ascend.
[[nodiscard]] Result<Payload> write_column_bundle(GroupId group, WallTime tier_version,
                                                  std::span<const Entry> batches,
                                                  const columns::KeyExtractor& search_keys);

// Returns the sidecar of a bundle. Sidecars with different `tier_version` differ.
[[nodiscard]] Result<Payload> write_sidecar(const Payload& bundle, WallTime tier_version);

// The error of reading records from a sidecar. It is a shortage (is_shortage()), so that no reader
// takes it for corruption.
inline constexpr Errc kNotInSidecar = Errc::kOverloaded;

// Opens a bundle or a sidecar as a sealed, compressed segment with the path `name`. The segment
// keeps `object` and its segment index (48 bytes per batch) in memory; do not call release(). All
// bundles have the same segment id, which no log uses. `cache` may be null.
//
// Fails with kCorrupt, also if the object is of another group, and with kUnsupported if it is from
// a newer version.
[[nodiscard]] Result<SegmentPtr> open_column_bundle(
    GroupId group, const Payload& object, std::string name,
    std::shared_ptr<columns::ColumnCache> cache = nullptr);

// Returns the batches of an open bundle in order, with no index, term or group chain in their
// headers. If `wanted` is set, only those shards are decoded. Fails with kCorrupt.
[[nodiscard]] Result<std::vector<Entry>> read_column_bundle(
    const Segment& bundle, const CopyableFunction<bool(ShardKey)>& wanted = nullptr);

}  // namespace lignum::storage
