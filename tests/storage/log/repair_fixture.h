#pragma once

// Fixtures for the repair tests: a log with several segments, and helpers that repair corrupt
// copies of it.

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/corruption_map.h"
#include "storage/log/log_evidence.h"
#include "storage/log/log_repair.h"
#include "tests/storage/log_fixture.h"

namespace lignum::storage {

using jepsen::SimDisk;

// A log with several sealed segments, an active segment and a sync marker. Tests clone its disk.
struct SampleLog {
  SampleLog() {
    LogFixture world(disk->root(), 5);
    EXPECT_TRUE(world.create() && world.open());
    for (int i = 0; i < 90; ++i) {
      world.append(world.random().below(9000));
      if (i % 3 == 0) EXPECT_TRUE(world.flush());
    }
    EXPECT_TRUE(world.flush());
    EXPECT_TRUE(world.log().stage_sync_marker());
    EXPECT_TRUE(world.flush());
    EXPECT_GE(world.log().usage().segments, 3U);
    last = world.log().position();
    model = world.model;
    disk = disk->clone();
  }
  std::unique_ptr<SimDisk> disk = std::make_unique<SimDisk>();
  LogModel model;
  LogPosition last;
};

using Source = CopyableFunction<Result<std::vector<RetainedItem>>(const MissingRange&)>;

// Serves repair requests from an intact log, in small chunks.
class IntactSource {
 public:
  explicit IntactSource(SimDisk& disk) : world_(disk.root(), 1) { EXPECT_TRUE(world_.open()); }
  Result<std::vector<RetainedItem>> operator()(const MissingRange& range) {
    const Index to = range.end ? range.end->index : world_.log().last().index;
    if (range.after.id.index >= to) return std::vector<RetainedItem>{};
    TRY_ASSIGN(items, world_.log().read_retained(range.after.id.index, to, chunk_bytes)());
    if (!items.empty()) return items;
    // The range ends inside a hole.
    return world_.log().read_retained(range.after.id.index, world_.log().last().index, 1)();
  }
  std::size_t chunk_bytes = 6000;

 private:
  LogFixture world_;
};

// Runs a repair to completion. An open-ended range is filled with whatever the source has.
inline Result<void> repair(SimDisk& disk, const LogEvidence& evidence, const Source& source) {
  const auto root = disk.root();
  TRY_ASSIGN(repair, LogRepair::begin(*root, log_options(), evidence));
  while (true) {
    TRY_ASSIGN(missing, repair->advance());
    if (!missing) return {};
    TRY_ASSIGN(items, source(*missing));
    if (items.empty()) {
      if (missing->end) return fail(Errc::kNotFound, "no source has the range");
      repair->end_here();
      continue;
    }
    TRY_ASSIGN(added, repair->add(items));
    if (added != LogRepair::Added::kTaken) return fail(Errc::kCorrupt, "the items were rejected");
  }
}

// Compares the log on `disk` with `model`, some of whose entries may be trimmed.
inline std::string difference_of(SimDisk& disk, const SampleLog& log, const LogEvidence& evidence,
                                 const LogModel& model) {
  LogFixture world(disk.root(), 1);
  world.model = model;
  world.evidence = evidence;
  if (auto opened = world.open(); !opened) return opened.error().describe();
  if (world.log().last() != log.last.id || world.log().position().chain != log.last.chain) {
    return "it does not end as it did";
  }
  for (const SimDisk::FileInfo& file : disk.files()) {
    if (file.path != "manifest" && !file.path.ends_with(".seg")) return "left: " + file.path;
  }
  return difference(world.log(), model);
}

inline std::string difference_of(SimDisk& disk, const SampleLog& log,
                                 const LogEvidence& evidence = {}) {
  return difference_of(disk, log, evidence, log.model);
}

inline bool is_intact(SimDisk& disk) {
  const auto root = disk.root();
  const auto corruption_map = CorruptionMap::make(*root, log_options(), {});
  return corruption_map && corruption_map->intact();
}

inline std::vector<std::string> segments_of(const SimDisk& disk) {
  std::vector<std::string> paths;
  for (const SimDisk::FileInfo& file : disk.files()) {
    if (file.path.ends_with(".seg")) paths.push_back(file.path);
  }
  return paths;
}

inline LogEvidence evidence_of(const SampleLog& log) {
  return {.index = log.last.id.index, .source = "the checkpoint", .position = log.last};
}

}  // namespace lignum::storage
