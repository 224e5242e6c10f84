#pragma once

// The write path of the active segment, the log file that is being appended to. Frames (encoded
// entries) are buffered in aligned 4 KiB blocks until a flush takes them, writes them and syncs the
// file.
//
// Part of SegmentedLog; used only on the log's reactor thread. The last block of a flush is usually
// partial: it is written padded with zeros, and rewritten with more data by the next flush. The
// already flushed bytes are identical in both versions, so a torn rewrite cannot corrupt them.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/raft_log.h"
#include "storage/log/segment.h"
#include "storage/log/segment_remover.h"

namespace lignum::storage {

// One write: `bytes` whole blocks at `position`.
struct BlockWrite {
  std::shared_ptr<File> file;
  std::uint64_t position = 0;
  AlignedBuffer buffer;
  std::size_t bytes = 0;
};

class SegmentWriter {
 public:
  // Continues at `end`; `partial` holds the file's bytes from the start of end's block up to end.
  SegmentWriter(std::shared_ptr<File> file, std::uint64_t end, Bytes partial);

  // Where the next frame begins.
  [[nodiscard]] std::uint64_t end() const { return end_; }
  // Bytes not yet returned by take().
  [[nodiscard]] std::size_t pending() const { return end_ - taken_end_; }
  [[nodiscard]] bool dirty() const { return pending() != 0; }
  [[nodiscard]] const std::shared_ptr<File>& file() const { return file_; }

  // Returns a buffer for a frame at end(), valid until the next call. The caller must write every
  // byte of it, then call advance() to add it to the segment.
  [[nodiscard]] std::span<std::byte> space(std::size_t bytes);
  void advance(std::size_t bytes);
  // Returns all buffered bytes as one write. The writer keeps a copy of the last, partial block.
  [[nodiscard]] BlockWrite take();
  // Recycles a written buffer, so that a busy log does not allocate or grow one for every flush.
  // Keeps one buffer of at most kSpareBytesMax.
  void give_back(AlignedBuffer buffer);
  // Frees all memory of an idle log except for its last, partial block. Requires !dirty().
  void shrink();

 private:
  void replace_buffer(AlignedBuffer other);

  std::shared_ptr<File> file_;
  std::uint64_t end_;
  std::uint64_t taken_end_;
  // Position of the first byte of buffer_, a multiple of the block.
  std::uint64_t start_;
  AlignedBuffer buffer_;
  AlignedBuffer spare_;
};

// One flush of a SegmentedLog: a list of steps, built on the reactor thread and run on any thread.
class LogFlush final : public FlushJob {
 public:
  LogFlush(Directory& directory, std::shared_ptr<ManifestFile> manifest,
           std::shared_ptr<SegmentRemover> remover)
      : directory_(directory), manifest_(std::move(manifest)), remover_(std::move(remover)) {}

  // Each of these five methods adds a step; run() performs the steps in order.
  void write(BlockWrite write) { steps_.emplace_back(std::move(write)); }
  void sync(std::shared_ptr<File> file) { steps_.emplace_back(SyncFile{std::move(file)}); }
  void sync_directory() { steps_.emplace_back(SyncDirectory{}); }
  // A failed removal does not fail the flush.
  void remove(SegmentPtr segment) { steps_.emplace_back(RemoveFile{std::move(segment)}); }
  // Changes the manifest, the log's list of segments.
  void edit(CopyableFunction<void(Manifest&)> change) { steps_.emplace_back(std::move(change)); }

  Result<void> run() override;
  // Returns the largest buffer that was written, for reuse.
  [[nodiscard]] AlignedBuffer take_buffer();

  // What is durable after run(): the last index, and the bytes of the segment `active` up to
  // `flushed_end`. Set when the flush is taken.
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
  using Step = std::variant<BlockWrite, SyncFile, SyncDirectory, RemoveFile,
                            CopyableFunction<void(Manifest&)>>;

  Result<void> run_step(Step& step);

  Directory& directory_;
  std::shared_ptr<ManifestFile> manifest_;
  std::shared_ptr<SegmentRemover> remover_;
  std::vector<Step> steps_;
  // The first step that has not completed.
  std::size_t next_ = 0;
};

}  // namespace lignum::storage
