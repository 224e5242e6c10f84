#pragma once

// An in-memory storage::Log that models staging, flushing and durability, but not the file format.
//
// The contents live in a MemoryDisk, which outlives the log. To simulate a restart, a test opens
// another log on the same disk; unflushed entries are lost.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/log/footer_set.h"
#include "storage/log/log.h"
#include "storage/log/log_accounting.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_search.h"
#include "storage/log/log_space.h"
#include "storage/log/raft_log.h"
#include "storage/log/read_plan.h"
#include "storage/log/staged_log.h"
#include "storage/log/transferable_log.h"

namespace lignum::server::testing {

struct MemoryDisk {
  std::vector<Entry> entries;  // durable
  std::uint64_t markers = 0;
  bool fail_flushes = false;
  int spares_released = 0;
};

class MemoryLog final : public storage::Log {
 public:
  explicit MemoryLog(std::shared_ptr<MemoryDisk> disk)
      : disk_(std::move(disk)), entries_(disk_->entries), durable_(last().index) {}

  storage::SpaceStatus free_space_now = storage::SpaceStatus::kReady;
  storage::SpaceStatus housekeeping_now = storage::SpaceStatus::kReady;
  // The result of usage().
  storage::LogUsage reported_usage{};
  // An entry that shard reads skip, as if an index had lost it.
  std::optional<Index> lost;
  // If false, read_cached() finds nothing.
  bool cached = true;
  // The number of calls of read_shard().
  std::size_t shard_reads = 0;

  [[nodiscard]] Index first_index() const override { return Index(1); }
  [[nodiscard]] storage::LogPosition position() const override {
    if (entries_.empty()) return {};
    return storage::position_after(entries_.back().header);
  }
  [[nodiscard]] Index durable() const override { return durable_; }
  [[nodiscard]] storage::SpaceStatus space(std::size_t /*bytes*/) override {
    return free_space_now;
  }
  [[nodiscard]] storage::SpaceStatus housekeeping_space(std::size_t /*bytes*/) override {
    return housekeeping_now;
  }
  void append(std::span<const Entry> entries) override {
    for (const Entry& entry : entries) {
      CHECK(entry.header.index == last().index.next());
      CHECK(entry.header.previous_chain == position().chain);
      entries_.push_back(entry);
    }
  }
  [[nodiscard]] const std::optional<Error>& prepare_error() const override { return none_; }
  [[nodiscard]] std::uint64_t preparation_steps() const override { return 0; }
  void retry_preparation() override {}
  void on_preparation(CopyableFunction<void()> /*changed*/) override {}
  [[nodiscard]] Result<void> truncate_after(Index last_kept) override {
    entries_.resize(last_kept.value());
    return {};
  }

  [[nodiscard]] std::unique_ptr<storage::FlushJob> take_flush() override {
    if (out_ || (entries_.size() == disk_->entries.size() && !marker_staged_)) return nullptr;
    out_ = true;
    auto job = std::make_unique<Job>();
    job->disk = disk_;
    job->entries = entries_;
    job->marker = std::exchange(marker_staged_, false);
    return job;
  }
  void complete_flush(std::unique_ptr<storage::FlushJob> job) override {
    out_ = false;
    durable_ = Index(static_cast<Job&>(*job).entries.size());
  }
  bool stage_sync_marker() override {
    if (marked_ == durable_) return false;
    marked_ = durable_;
    marker_staged_ = true;
    return true;
  }
  void release_spare() override { ++disk_->spares_released; }
  [[nodiscard]] std::optional<LogId> id_at(Index index) const override {
    if (index.value() == 0 || index.value() > entries_.size()) return std::nullopt;
    return entries_[index.value() - 1].header.id();
  }
  [[nodiscard]] std::unique_ptr<storage::ReadPlan> read(Index from, Index to,
                                                        std::size_t /*bytes_max*/) const override {
    auto plan = std::make_unique<Plan>();
    for (Index i = from; i <= to; i = i.next()) plan->entries.push_back(entries_[i.value() - 1]);
    return plan;
  }
  [[nodiscard]] storage::SearchPlan search_shards(std::span<const storage::SearchedShard> shards,
                                                  const storage::SearchOptions& options) override {
    std::vector<storage::ShardBatches> all;
    for (const storage::SearchedShard& shard : shards) {
      const auto plan = read_shard(
          shard.key,
          {.from = shard.from, .below = shard.below, .bytes_max = options.shard_bytes_max});
      all.push_back({.shard = shard, .batches = plan->run().value_or(std::vector<Entry>())});
    }
    return [all = std::move(all), options](storage::BatchCollector* collector) {
      return storage::search_entries(all, options, *collector);
    };
  }
  [[nodiscard]] std::optional<std::vector<Entry>> read_cached(
      ShardKey shard, const storage::ShardReadOptions& options) override {
    if (!cached) return std::nullopt;
    return read_shard(shard, options)->run().value();
  }
  [[nodiscard]] std::unique_ptr<storage::ReadPlan> read_shard(
      ShardKey shard, const storage::ShardReadOptions& options) override {
    ++shard_reads;
    auto plan = std::make_unique<Plan>();
    std::size_t bytes = 0;
    for (const Entry& entry : entries_) {
      const EntryHeader& header = entry.header;
      if (header.kind != EntryKind::kBatch || header.shard != shard) continue;
      if (header.index == lost) continue;
      if (header.base_offset + header.record_count <= options.from) continue;
      if (header.base_offset >= options.below || (header.level_mask & options.level_mask) == 0) {
        continue;
      }
      if (!plan->entries.empty() && bytes + entry.payload.size() > options.bytes_max) break;
      bytes += entry.payload.size();
      plan->entries.push_back(entry);
    }
    return plan;
  }
  [[nodiscard]] std::optional<Offset> find_time(ShardKey shard, WallTime time,
                                                storage::FooterSet& /*footers*/) const override {
    for (const Entry& entry : entries_) {
      if (entry.header.shard == shard && entry.header.append_time >= time) {
        return entry.header.base_offset;
      }
    }
    return std::nullopt;
  }
  [[nodiscard]] std::optional<WallTime> append_time_at(
      ShardKey shard, Offset offset, storage::FooterSet& /*footers*/) const override {
    for (const Entry& entry : entries_) {
      const EntryHeader& header = entry.header;
      if (header.kind == EntryKind::kBatch && header.shard == shard &&
          header.base_offset <= offset && offset < header.base_offset + header.record_count) {
        return header.append_time;
      }
    }
    return std::nullopt;
  }
  [[nodiscard]] Index index_at(WallTime time, storage::FooterSet& /*footers*/) const override {
    for (const Entry& entry : entries_) {
      const EntryHeader& header = entry.header;
      if (header.kind == EntryKind::kBatch && header.append_time > time) return header.index;
    }
    return last().index.next();
  }
  void set_shard_start(ShardKey /*shard*/, Offset /*start*/, Index /*at*/) override {}
  // It holds no file that could be sent or replaced.
  [[nodiscard]] std::vector<storage::LogPosition> boundaries(std::size_t /*most*/) const override {
    return {};
  }
  [[nodiscard]] storage::PositionSearch find_position(
      std::vector<storage::LogPosition> /*known*/) const override {
    return nullptr;
  }
  [[nodiscard]] storage::LogChunkRead read_for_snapshot(
      Index /*after*/, Index /*to*/, std::size_t /*bytes_max*/,
      const storage::ColumnFileRequest& /*request*/) const override {
    return []() -> Result<storage::LogChunk> { return fail(Errc::kUnsupported, "no snapshots"); };
  }
  [[nodiscard]] storage::RetainedRead read_retained(Index /*after*/, Index /*to*/,
                                                    std::size_t /*bytes_max*/) const override {
    return nullptr;
  }
  [[nodiscard]] storage::ScrubStep scrub(Index /*after*/, Index /*to*/,
                                         std::size_t /*bytes_max*/) const override {
    return nullptr;
  }
  [[nodiscard]] std::unique_ptr<storage::StagedLog> begin_stage(
      const storage::LogPosition& /*after*/) override {
    return nullptr;
  }
  void extend(storage::StagedLog& /*stage*/) override {}
  [[nodiscard]] std::unique_ptr<storage::FlushJob> take_restore(
      std::unique_ptr<storage::StagedLog> /*stage*/) override {
    return nullptr;
  }
  [[nodiscard]] std::unique_ptr<storage::FlushJob> take_clean(
      Index /*durable_snapshot_file*/) override {
    return nullptr;
  }
  void complete_clean(std::unique_ptr<storage::FlushJob> /*job*/, bool /*ok*/) override {}
  [[nodiscard]] storage::LogUsage usage() const override { return reported_usage; }
  [[nodiscard]] std::vector<ShardKey> shards() const override {
    std::vector<ShardKey> found;
    for (const Entry& entry : entries_) {
      if (entry.header.kind == EntryKind::kBatch) found.push_back(entry.header.shard);
    }
    return found;
  }
  [[nodiscard]] storage::ShardBytes shard_bytes_below(
      ShardKey /*shard*/, Offset /*offset*/, storage::FooterSet& /*footers*/) const override {
    return {};
  }

 private:
  struct Job final : storage::FlushJob {
    std::shared_ptr<MemoryDisk> disk;
    std::vector<Entry> entries;
    bool marker = false;
    Result<void> run() override {
      if (disk->fail_flushes) return fail(Errc::kIo, "the disk failed");
      disk->entries = entries;
      disk->markers += marker ? 1 : 0;
      return {};
    }
  };
  struct Plan final : storage::ReadPlan {
    std::vector<Entry> entries;
    [[nodiscard]] bool in_memory() const override { return true; }
    std::optional<storage::ReadError> none;
    Result<std::vector<Entry>> run() override { return entries; }
    [[nodiscard]] const std::optional<storage::ReadError>& error() const override { return none; }
  };

  std::shared_ptr<MemoryDisk> disk_;
  std::vector<Entry> entries_;
  Index durable_;
  Index marked_;
  bool out_ = false;
  bool marker_staged_ = false;
  std::optional<Error> none_;
};

}  // namespace lignum::server::testing
