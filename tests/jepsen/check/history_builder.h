#pragma once

// Mutable histories, random history generators, and a brute-force linearizability check for small
// histories.

#include <cstdint>
#include <map>
#include <vector>

#include "jepsen/check/history.h"
#include "raft/base/random.h"

namespace lignum::jepsen {

using Values = std::vector<Value>;

struct DraftRead {
  Read read;
  Values values;
};
struct DraftTail {
  Tail tail;
  Values values;
};
struct DraftLog {
  Offset start;
  Values values;
};
// An additional chunk of a replica's log.
struct DraftChunk {
  LogChunk chunk;
  Values values;
};

// The contents of a ShardHistory, in mutable form.
struct HistoryDraft {
  std::vector<Append> appends;
  std::vector<DraftRead> reads;
  std::vector<Trimmed> trimmed;
  std::vector<DraftTail> tails;
  std::vector<Trim> trims;
  std::vector<Watermark> watermarks;
  std::vector<Chain> chains;
  std::vector<Label> labels;
  std::vector<AppendTimes> append_times;
  std::vector<Search> searches;
  std::map<std::uint32_t, DraftLog> logs;
  std::vector<DraftChunk> more_logs;

  [[nodiscard]] ShardHistory build() const;
};

struct DraftOptions {
  // Number of client operations.
  std::uint64_t operations = 1000;
  // Maximum number of records per append.
  std::uint32_t batch_max = 3;
  std::uint32_t replicas = 3;
  std::uint32_t producers = 4;
  std::uint32_t tails = 2;
  // Number of filtered tails.
  std::uint32_t choosers = 2;
  // Percentage of operations that are conditional appends. About a third of them are refused.
  std::uint64_t conditional = 10;
  // Maximum distance of invocation and return from the linearization point. Linearization points
  // are 10 apart.
  std::uint64_t spread = 60;
  bool trims = true;
};

// Generates a valid history with every kind of operation, and both known and unknown outcomes.
[[nodiscard]] HistoryDraft good_history(Random& random, const DraftOptions& options);

// Generates a short history, often with small mutations that may or may not make it invalid.
[[nodiscard]] HistoryDraft small_history(Random& random, bool trims);

// Generates a few appends and many refused conditional appends at random times. The history may or
// may not be valid.
[[nodiscard]] HistoryDraft refused_history(Random& random);

// Tries every order of the operations: appends, reads, tails (as reads) and refusals. Trims are
// modeled only as an unknown log prefix. Takes exponential time; use it for up to about nine
// operations.
[[nodiscard]] bool has_linearization(const HistoryDraft& draft);

}  // namespace lignum::jepsen
