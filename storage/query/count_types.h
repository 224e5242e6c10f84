#pragma once

// The request and the result of a count, which totals log records like SQL's GROUP BY: how records
// are grouped, and the totals of each group. Part of the client library's public interface.

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum {

// The grouping of a count. Records that agree in everything set here are counted together.
struct CountBy {
  // Groups by event time (the producer's timestamp), in intervals of this length. 0: not by time.
  Duration interval{};
  // Groups by log level.
  bool level = false;
  // Groups by the values of up to two fields, named as in a query (docs/query.md). An empty name is
  // not used.
  std::string field;
  std::string second_field = {};
  // Also aggregate the numbers in this field (Counts::numbers). Empty: only count.
  std::string of = {};
  // One of the intervals begins at this time.
  WallTime origin{};
  // If not empty, the nodes run these stages of a pipeline (docs/pipelines.md), up to the first one
  // that aggregates or sorts, and return Counts::state. Of the other members only `interval`
  // applies; it replaces the interval of `stats`.
  std::string stages = {};
  // Groups by stream, which matters if one Counts covers several streams.
  bool stream = false;
  // The nodes may return the groups in Counts::state instead of `records` and `numbers`. That is
  // much cheaper for many groups, but only Lignum's own tools can decode it.
  bool encoded = false;
};

// Identifies the encoding of Counts::state, and what the stages compute. A node with another
// version returns records instead.
inline constexpr std::uint32_t kPipelineStateVersion = 2;

// The key of a group of records. Only the members that CountBy selects are set.
struct RecordGroup {
  WallTime time{};  // the start of the interval
  // Records without a level, or without the field, have a group of their own.
  std::optional<Level> level;
  std::optional<std::string> value;
  std::optional<std::string> second_value = {};
  std::string stream = {};
  friend auto operator<=>(const RecordGroup&, const RecordGroup&) = default;
};

// The numbers that the records of a group have in the field CountBy::of.
struct Numbers {
  std::uint64_t count = 0;
  double sum = 0;
  double least = 0;
  double most = 0;
  // How often each number occurs after rounding to three significant digits. Used for percentiles.
  std::map<double, std::uint64_t> rounded;
};

struct Counts {
  // The stream that all these records belong to. Set by Tail::next and counts_in. With
  // TailOptions::results_only, this and the shard below may be unset.
  std::string stream = {};
  // The number of records in each group.
  std::map<RecordGroup, std::uint64_t> records;
  // Only for groups in which a record has a number.
  std::map<RecordGroup, Numbers> numbers;
  // The names of the fields of records that lack CountBy::field, which help to spot a misspelled
  // name. Limited to the first 100.
  std::set<std::string, std::less<>> other_fields;
  // With CountBy::stages: the state of the stages, for query::PipelineExecutor::add_counts(). With
  // CountBy::encoded: the groups, for query::CountSink::merge().
  std::string state = {};
  // The shard that these records belong to. Set by Tail::next.
  StreamId stream_id = {};
  ShardNumber shard = {};
};

}  // namespace lignum
