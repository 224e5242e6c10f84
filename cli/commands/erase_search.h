#pragma once

// Finds the records of one stream that `logctl erase` removes (docs/design/0039-erasing.md).
//
// A split record is one that its writer has stored as several records, its parts, because it was
// too long (ingest::RecordSplitter). It matches as a whole, with all of its parts.

#include <optional>
#include <span>
#include <string>

#include "cli/config/session.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/query/query.h"

namespace lignum::cli {

struct EraseTarget {
  ShardNumber shard;
  RecordPosition position;
};

// A record, or the parts of a split record.
struct EraseMatch {
  std::span<const EraseTarget> targets;
  // False if the record lacks a field that the query compares, and only mentions it in its text.
  bool is_exact = true;
  // Returns the line for the preview.
  CopyableFunction<std::string()> show;
};

struct EraseSearch {
  // One stream or shard and the range to read, without a filter.
  TailOptions where;
  const query::Query& wanted;
  // If set, a record must also contain these bytes.
  const std::optional<std::string>& text;
  CopyableFunction<void(const EraseMatch&)> on_match;
  CopyableFunction<void(const Gap&)> on_gap;
};

// Returns early, without an error, if the session is interrupted. The matches that were reported
// before an error are valid.
[[nodiscard]] Result<void> search_to_erase(Session& session, const EraseSearch& search);

}  // namespace lignum::cli
