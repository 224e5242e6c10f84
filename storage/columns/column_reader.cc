#include "storage/columns/column_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/entry.h"
#include "storage/columns/block_header.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/frame_page.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/run_counts.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/checksums.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"

namespace lignum::columns {

namespace {

// Returns nothing if neither end of the file has a valid header.
Result<std::optional<FileHeader>> read_file_header(const storage::File& file) {
  TRY_ASSIGN(size, file.size());
  if (size < kFileHeaderBytes) return std::nullopt;
  std::optional<Error> read_error;
  for (const std::uint64_t position : {std::uint64_t{0}, size - kFileHeaderBytes}) {
    const auto bytes = read_range(file, {.position = position, .bytes = kFileHeaderBytes});
    if (!bytes) {
      read_error = bytes.error();
      continue;
    }
    const std::optional<FileHeader> header = decode_file_header(bytes->bytes());
    // A plain segment may end with a record that looks like a header.
    if (header && (position == 0 || header->file_bytes() == size)) return header;
  }
  if (read_error) return std::unexpected(std::move(*read_error));
  return std::nullopt;
}

// The range must lie within the file.
Result<std::uint32_t> crc_of_range(const storage::File& file, FileRange range) {
  constexpr std::uint64_t kStepBytes = std::uint64_t{1} << 20;
  std::uint32_t crc = 0;
  for (std::uint64_t at = range.position; at < range.end(); at += kStepBytes) {
    TRY_ASSIGN(bytes,
               read_range(file, {.position = at, .bytes = std::min(kStepBytes, range.end() - at)}));
    crc = crc32c(bytes.bytes(), crc);
  }
  return crc;
}

// The ud83d of an escape is a word with a digit, so it is a variable unless the value is listed
// whole.
bool may_be_json_with_surrogate(const Template& value) {
  const std::string_view text = value.text;
  if (!text.starts_with('{') && !text.starts_with('[')) return false;
  const auto escapes_variable = [](char a, char b) { return a == '\\' && is_placeholder(b); };
  return text.contains("\\ud") || text.contains("\\uD") ||
         std::ranges::adjacent_find(text, escapes_variable) != text.end();
}

Result<bool> scan_for_lone_surrogates(const ColumnReader& reader) {
  TRY_ASSIGN(dictionary, reader.dictionary());
  std::set<std::uint16_t> fields;
  for (const Slot& slot : dictionary->slots) {
    // Such a message was never split into members.
    if (slot.kind == SlotKind::kUnsplitJson) return true;
    if (slot.kind == SlotKind::kField) fields.insert(slot.column);
  }
  for (const std::uint16_t column : fields) {
    if (std::ranges::any_of(dictionary->columns[column].templates, may_be_json_with_surrogate))
      return true;
  }
  // The dictionary says nothing about values that are stored verbatim.
  const auto has_verbatim_field = [&fields](const ChunkLocation& chunk) {
    return (chunk.variable_kinds & kind_bit(VariableKind::kVerbatim)) != 0 &&
           fields.contains(chunk.column);
  };
  for (std::size_t i = 0; !fields.empty() && i < reader.head().blocks.size(); ++i) {
    if (!reader.head().blocks[i].has_keys) continue;
    TRY_ASSIGN(block, reader.open_block(i));
    if (std::ranges::any_of(block->header().chunks, has_verbatim_field)) return true;
  }
  return false;
}

}  // namespace

Result<bool> is_column_file(const storage::File& file) {
  TRY_ASSIGN(header, read_file_header(file));
  return header.has_value();
}

ColumnReader::ColumnReader(std::unique_ptr<storage::File> file, const FileHeader& header)
    : file_(std::move(file)),
      header_(header),
      first_metadata_(*file_, header.key, header.first_metadata()),
      second_metadata_(*file_, header.key, header.second_metadata()),
      body_(*file_, header.key, header.body()) {}

Result<std::shared_ptr<const ColumnReader>> ColumnReader::open(std::unique_ptr<storage::File> file,
                                                               std::shared_ptr<ColumnCache> cache) {
  TRY_ASSIGN(header, read_file_header(*file));
  if (!header) return corrupt("header");
  if (!is_supported(header->version)) {
    return fail(Errc::kUnsupported,
                fmt::format("column file: version {} is not supported; this build reads 1 and 2",
                            std::to_underlying(header->version)));
  }
  std::shared_ptr<ColumnReader> reader(new ColumnReader(std::move(file), *header));
  if (cache) reader->metadata_ = cache->find(*header);
  if (!reader->metadata_) {
    TRY_ASSIGN(bytes, reader->read_metadata(header->head));
    TRY_ASSIGN(head, decode_head(bytes, header->version));
    reader->metadata_ = std::make_shared<FileMetadata>(*header, std::move(head));
  }
  reader->cache_ = std::move(cache);
  return reader;
}

ColumnReader::~ColumnReader() {
  if (cache_) cache_->insert(std::move(metadata_));
}

Result<std::vector<std::byte>> ColumnReader::read_metadata(const PartLocation& part) const {
  Result<std::vector<std::byte>> first = first_metadata_.read(part);
  if (first) return first;
  Result<std::vector<std::byte>> second = second_metadata_.read(part);
  // A copy that could not be read may be intact, so its error takes precedence.
  if (second || second.error().code() != Errc::kCorrupt) return second;
  return first;
}

Result<const Dictionary*> ColumnReader::dictionary() const {
  FileMetadata& shared = *metadata_;
  const MutexLock lock(shared.mutex);
  if (!shared.dictionary) {
    TRY_ASSIGN(bytes, read_metadata(shared.head.dictionary));
    TRY_ASSIGN(decoded, decode_dictionary(bytes, header_.version));
    // The vectors have spare capacity, and the allocator has overhead.
    shared.loaded_bytes += decoded.memory_bytes() * 3 / 2;
    shared.dictionary = std::move(decoded);
  }
  return &*shared.dictionary;
}

Result<std::span<const RunCounts>> ColumnReader::counts() const {
  // Decoded, a number takes about this many times as much space.
  constexpr std::size_t kExpansion = 6;
  TRY_ASSIGN(codes, dictionary());
  FileMetadata& shared = *metadata_;
  const MutexLock lock(shared.mutex);
  if (!shared.counts) {
    TRY_ASSIGN(bytes, body_.read(shared.head.counts));
    TRY_ASSIGN(decoded, decode_run_counts(bytes, shared.head.runs.size(), *codes, header_.version));
    shared.loaded_bytes += kExpansion * bytes.size() + decoded.size() * sizeof(RunCounts);
    shared.counts = std::move(decoded);
  }
  return *shared.counts;
}

Result<std::unique_ptr<BlockReader>> ColumnReader::open_block(std::size_t block) const {
  TRY_ASSIGN(shared, dictionary());
  return BlockReader::open(body_, *shared, head().blocks[block].header);
}

Result<bool> ColumnReader::may_have_lone_surrogates() const {
  FileMetadata& shared = *metadata_;
  {
    const MutexLock lock(shared.mutex);
    if (shared.may_have_lone_surrogates.has_value()) return *shared.may_have_lone_surrogates;
  }
  TRY_ASSIGN(found, scan_for_lone_surrogates(*this));
  const MutexLock lock(shared.mutex);
  shared.may_have_lone_surrogates = found;
  return found;
}

Result<std::vector<StoredFrame>> ColumnReader::read_frame_page(std::size_t page) const {
  const SegmentPart& stored = head().frame_pages[page];
  TRY_ASSIGN(bytes, read_metadata(stored.part));
  return decode_frame_page(bytes, head().segment, stored.range);
}

Result<std::vector<std::byte>> ColumnReader::compute_footer() const {
  storage::SegmentIndex index;
  for (std::size_t page = 0; page < head().frame_pages.size(); ++page) {
    TRY_ASSIGN(frames, read_frame_page(page));
    for (const StoredFrame& stored : frames) {
      const auto* const entry = std::get_if<EntryHeader>(&stored.frame.body);
      if (entry == nullptr) continue;
      if (!index.entries().empty() && index.entries().back().index >= entry->index) {
        return corrupt("order of entries");
      }
      index.add(*entry, static_cast<std::uint32_t>(stored.range().position),
                static_cast<std::uint32_t>(stored.range().bytes));
    }
  }
  if (index.encoded_bytes() != head().footer.range.bytes) return corrupt("size of the footer");
  return index.encode(head().footer.group, head().segment);
}

Result<std::vector<FileRange>> ColumnReader::check() const {
  struct Expected {
    FileRange range;
    std::uint32_t crc = 0;
  };
  const std::uint32_t header_crc = crc32c(encode_file_header(header_));
  const std::uint64_t padding_position = header_.first_metadata().end();
  const std::vector<std::byte> padding(header_.body().position - padding_position);
  const auto ranges = std::to_array<Expected>({
      {.range = {.position = 0, .bytes = kFileHeaderBytes}, .crc = header_crc},
      {.range = header_.first_metadata(), .crc = header_.metadata_crc},
      {.range = {.position = padding_position, .bytes = padding.size()}, .crc = crc32c(padding)},
      {.range = header_.body(), .crc = header_.body_crc},
      {.range = header_.second_metadata(), .crc = header_.metadata_crc},
      {.range = {.position = header_.second_metadata().end(), .bytes = kFileHeaderBytes},
       .crc = header_crc},
  });
  TRY_ASSIGN(size, file_->size());
  std::vector<FileRange> corrupt_ranges;
  for (const Expected& expected : ranges) {
    if (expected.range.end() <= size) {
      TRY_ASSIGN(crc, crc_of_range(*file_, expected.range));
      if (crc == expected.crc) continue;
    }
    corrupt_ranges.push_back(expected.range);
  }
  if (size > stored_bytes()) {
    corrupt_ranges.push_back({.position = stored_bytes(), .bytes = size - stored_bytes()});
  }
  return corrupt_ranges;
}

}  // namespace lignum::columns
