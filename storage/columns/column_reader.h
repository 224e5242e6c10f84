#pragma once

// Opens a column file (docs/internals/column_format.md) and gives access to its parts. ColumnFile
// and ColumnSearch are built on it.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/frame_page.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/run_counts.h"
#include "storage/io/file.h"

namespace lignum::columns {

// True if `file` starts or ends with the header of a column file, of any version. Fails with kIo if
// a read error leaves that unclear.
[[nodiscard]] Result<bool> is_column_file(const storage::File& file);

// An open column file. It keeps the head in memory, and the dictionary and the counts after their
// first use. Thread-safe.
//
// Methods fail with kCorrupt if a part is invalid, and with the errors of File::read_at(). A part
// that is stored twice fails only if both copies do.
class ColumnReader {
 public:
  // Reads the header and the head. Also fails with kUnsupported if the file has an unknown version.
  // If there is a `cache`, the reader takes what it keeps in memory from there, and puts it there
  // when it is destroyed.
  [[nodiscard]] static Result<std::shared_ptr<const ColumnReader>> open(
      std::unique_ptr<storage::File> file, std::shared_ptr<ColumnCache> cache = nullptr);
  ColumnReader(const ColumnReader&) = delete;
  ColumnReader& operator=(const ColumnReader&) = delete;
  ~ColumnReader();

  // ColumnWriterOptions::key. A caller that uses the file beside the plain segment must compare it
  // with the segment's key, because a repair may have replaced the segment.
  [[nodiscard]] const Hash128& key() const { return header_.key; }
  [[nodiscard]] const FileHeader& header() const { return header_; }
  // The column file as it is stored.
  [[nodiscard]] const storage::File& file() const { return *file_; }
  // May be null.
  [[nodiscard]] ColumnCache* cache() const { return cache_.get(); }
  [[nodiscard]] const Head& head() const { return metadata_->head; }
  // The size of the column file.
  [[nodiscard]] std::uint64_t stored_bytes() const { return header_.file_bytes(); }
  // An estimate of the memory that this object holds now.
  [[nodiscard]] std::size_t memory_bytes() const { return metadata_->memory_bytes(); }

  // The results of these three must not outlive the reader.
  [[nodiscard]] Result<const Dictionary*> dictionary() const;
  // There is one element for each of Head::runs.
  [[nodiscard]] Result<std::span<const RunCounts>> counts() const;
  // `block` is an index into Head::blocks.
  [[nodiscard]] Result<std::unique_ptr<BlockReader>> open_block(std::size_t block) const;

  // False if no message or field is JSON with an unpaired surrogate, such as \ud83d. Only for files
  // of version 1.0.0. The first call may read the header of every block.
  [[nodiscard]] Result<bool> may_have_lone_surrogates() const;

  // `page` is an index into Head::frame_pages.
  [[nodiscard]] Result<std::vector<StoredFrame>> read_frame_page(std::size_t page) const;
  // Returns the footer of the segment if Head::footer is set. Reads all frame pages.
  [[nodiscard]] Result<std::vector<std::byte>> compute_footer() const;
  // The region with the plain chunks and the Bloom filter.
  [[nodiscard]] const PartSource& body() const { return body_; }

  // Reads the whole file, and returns those of its headers, regions and padding that are corrupt or
  // missing, and any bytes after its end. Fails only if the file cannot be read.
  [[nodiscard]] Result<std::vector<FileRange>> check() const;

 private:
  ColumnReader(std::unique_ptr<storage::File> file, const FileHeader& header);

  [[nodiscard]] Result<std::vector<std::byte>> read_metadata(const PartLocation& part) const;

  const std::unique_ptr<storage::File> file_;
  const FileHeader header_;
  const FileRegion first_metadata_;
  const FileRegion second_metadata_;
  const FileRegion body_;
  std::shared_ptr<FileMetadata> metadata_;
  std::shared_ptr<ColumnCache> cache_;
};

}  // namespace lignum::columns
