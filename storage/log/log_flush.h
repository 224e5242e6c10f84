#pragma once

// One flush of a SegmentedLog: a list of steps that is made on the lane and run on any thread.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/file.h"
#include "storage/log/log.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_writer.h"
#include "storage/log/segmented_log.h"

namespace lignum::storage {

class SegmentedLog::Flush final : public FlushJob {
 public:
  Flush(Directory& directory, std::shared_ptr<ManifestFile> manifest)
      : directory_(directory), manifest_(std::move(manifest)) {}

  void write(BlockWrite write) { steps_.emplace_back(std::move(write)); }
  void sync(std::shared_ptr<File> file) { steps_.emplace_back(SyncFile{std::move(file)}); }
  void sync_directory() { steps_.emplace_back(SyncDirectory{}); }
  // If the removal fails, the next start removes the file as debris.
  void remove(SegmentPtr segment) { steps_.emplace_back(RemoveFile{std::move(segment)}); }
  void edit(std::function<void(Manifest&)> change) { steps_.emplace_back(std::move(change)); }

  Result<void> run() override;
  // Returns the largest buffer that was written, for reuse.
  [[nodiscard]] AlignedBuffer take_buffer();

  // What is durable after run(). Set when the flush is taken.
  Index durable;
  SegmentId active;
  std::uint64_t flushed_end = 0;
  // Segments whose footers are on disk after run().
  std::vector<SegmentPtr> sealed;

 private:
  struct SyncFile {
    std::shared_ptr<File> file;
  };
  struct SyncDirectory {};
  struct RemoveFile {
    SegmentPtr segment;
  };
  using Step =
      std::variant<BlockWrite, SyncFile, SyncDirectory, RemoveFile, std::function<void(Manifest&)>>;

  Result<void> run_step(Step& step);

  Directory& directory_;
  std::shared_ptr<ManifestFile> manifest_;
  std::vector<Step> steps_;
  // Those before it are done.
  std::size_t next_ = 0;
};

}  // namespace lignum::storage
