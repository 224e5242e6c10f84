#include "storage/node/snapshot_file.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/core.h>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/io/file.h"

namespace lignum::storage {

namespace {

constexpr std::string_view kNamePrefix = "snapshot-";
constexpr std::size_t kIndexDigits = 20;
// "LGSN" in the file.
constexpr std::uint32_t kMagic = 0x4E53474C;
constexpr std::uint32_t kVersion = 1;

constexpr std::size_t kHeaderBytes = 64;
constexpr std::size_t kHeaderCrcAt = 12;
constexpr std::size_t kChunkHeadBytes = 8;
constexpr std::size_t kEndBytes = kChunkHeadBytes + 8;
constexpr std::size_t kPairHeadBytes = 8;

std::uint32_t header_crc(std::array<std::byte, kHeaderBytes> header) {
  store_le<std::uint32_t>(header, kHeaderCrcAt, 0);
  return crc32c(header);
}

std::array<std::byte, kHeaderBytes> encode_header(const SnapshotFileInfo& info) {
  std::array<std::byte, kHeaderBytes> header{};
  store_le<std::uint32_t>(header, 0, kMagic);
  store_le<std::uint32_t>(header, 4, kVersion);
  store_le<std::uint32_t>(header, 8, info.group.value());
  store_le<std::uint64_t>(header, 16, info.incarnation.value());
  store_le<std::uint64_t>(header, 24, info.applied.term.value());
  store_le<std::uint64_t>(header, 32, info.applied.index.value());
  store_le<std::uint64_t>(header, 40, info.chain.low);
  store_le<std::uint64_t>(header, 48, info.chain.high);
  store_le<std::int64_t>(header, 56, to_micros(info.append_time));
  store_le<std::uint32_t>(header, kHeaderCrcAt, header_crc(header));
  return header;
}

// The CRC also covers the file header, the position and the length, so a misplaced chunk is
// rejected.
std::uint32_t chunk_crc(std::uint32_t snapshot_file_crc, std::uint64_t position, Bytes chunk) {
  std::array<std::byte, 16> prefix{};
  store_le<std::uint64_t>(prefix, 0, position);
  store_le<std::uint64_t>(prefix, 8, chunk.size());
  return crc32c(chunk, crc32c(prefix, snapshot_file_crc));
}

bool is_snapshot_file_name(std::string_view name) {
  return name.size() == kNamePrefix.size() + kIndexDigits && name.starts_with(kNamePrefix) &&
         std::ranges::all_of(name.substr(kNamePrefix.size()),
                             [](char digit) { return digit >= '0' && digit <= '9'; });
}

Result<void> remove_old_snapshot_files(Directory& directory) {
  TRY_ASSIGN(names, list_snapshot_files(directory));
  if (names.size() <= kSnapshotFilesRetained) {
    return {};
  }
  for (const std::string& name : std::span(names).subspan(kSnapshotFilesRetained)) {
    TRY(directory.remove(name));
  }
  return directory.sync();
}

// Reads a snapshot file sequentially and verifies every byte before it is used.
class SnapshotFileReader {
 public:
  SnapshotFileReader(std::unique_ptr<File> file, std::string path)
      : file_(std::move(file)), path_(std::move(path)) {}

  Result<SnapshotFileInfo> read_header() {
    std::array<std::byte, kHeaderBytes> header{};
    TRY_ASSIGN(count, file_->read_at(0, header));
    if (count < kHeaderBytes || load_le<std::uint32_t>(header, 0) != kMagic ||
        load_le<std::uint32_t>(header, kHeaderCrcAt) != header_crc(header)) {
      return corrupt(0, "the header");
    }
    if (load_le<std::uint32_t>(header, 4) != kVersion) {
      return fail(Errc::kUnsupported, path_ + ": snapshot file version " +
                                          std::to_string(load_le<std::uint32_t>(header, 4)) +
                                          ", this build reads version " + std::to_string(kVersion));
    }
    snapshot_file_crc_ = load_le<std::uint32_t>(header, kHeaderCrcAt);
    position_ = kHeaderBytes;
    return SnapshotFileInfo{.group = GroupId(load_le<std::uint32_t>(header, 8)),
                            .incarnation = GroupIncarnation(load_le<std::uint64_t>(header, 16)),
                            .applied = {.term = Term(load_le<std::uint64_t>(header, 24)),
                                        .index = Index(load_le<std::uint64_t>(header, 32))},
                            .chain = {.low = load_le<std::uint64_t>(header, 40),
                                      .high = load_le<std::uint64_t>(header, 48)},
                            .append_time = wall_time(load_le<std::int64_t>(header, 56))};
  }

  // Returns the next verified chunk, or an empty one after verifying the end of the file.
  Result<Bytes> next_chunk() {
    std::array<std::byte, kChunkHeadBytes> head{};
    TRY_ASSIGN(head_bytes, file_->read_at(position_, head));
    if (head_bytes < kChunkHeadBytes) {
      return corrupt(position_, "the truncated end of the file");
    }
    const auto length = load_le<std::uint32_t>(head, 0);
    const bool end = length == 0;
    TRY_ASSIGN(file_bytes, file_->size());
    const std::size_t wanted_bytes = end ? kEndBytes - kChunkHeadBytes : length;
    if (wanted_bytes > kSnapshotFileChunkMax ||
        wanted_bytes > file_bytes - position_ - kChunkHeadBytes) {
      return corrupt(position_, "a chunk's length");
    }
    chunk_.resize(wanted_bytes);
    TRY_ASSIGN(chunk_bytes, file_->read_at(position_ + kChunkHeadBytes, chunk_));
    if (chunk_bytes != wanted_bytes ||
        load_le<std::uint32_t>(head, 4) != chunk_crc(snapshot_file_crc_, position_, chunk_)) {
      return corrupt(position_, "a chunk");
    }
    if (end && load_le<std::uint64_t>(chunk_, 0) != pairs_) {
      return corrupt(position_, "the end");
    }
    position_ += kChunkHeadBytes + wanted_bytes;
    if (!end) {
      return chunk_;
    }
    if (position_ != file_bytes) {
      return corrupt(position_, "the end");
    }
    return Bytes{};
  }

  // Passes the pairs of a chunk to `visit`, in order.
  Result<void> read_pairs(Bytes chunk, const SnapshotFileVisitor& visit) {
    ByteCursor cursor(chunk);
    while (!cursor.at_end()) {
      const auto key_bytes = cursor.read_le<std::uint32_t>();
      const auto value_bytes = cursor.read_le<std::uint32_t>();
      const auto key = cursor.read_bytes(key_bytes.value_or(0));
      const auto value = cursor.read_bytes(value_bytes.value_or(0));
      if (!value_bytes || !key || !value) {
        return corrupt(position_, "a key/value pair in the chunk that ends");
      }
      ++pairs_;
      TRY(visit(as_text(*key), as_text(*value)));
    }
    return {};
  }

  // Everything before this position is intact.
  [[nodiscard]] std::uint64_t position() const { return position_; }
  [[nodiscard]] Result<std::uint64_t> file_bytes() const { return file_->size(); }

 private:
  [[nodiscard]] std::unexpected<Error> corrupt(std::uint64_t position,
                                               std::string_view what) const {
    return fail(Errc::kCorrupt, fmt::format("{}: {} at byte {} is corrupt", path_, what, position));
  }

  std::unique_ptr<File> file_;
  std::string path_;
  std::uint32_t snapshot_file_crc_ = 0;
  std::uint64_t position_ = 0;
  std::uint64_t pairs_ = 0;
  std::vector<std::byte> chunk_;
};

Result<SnapshotFileReader> open_snapshot_file(Directory& directory, std::string_view name) {
  TRY_ASSIGN(file, directory.open(name, OpenMode::kRead));
  return SnapshotFileReader(std::move(file), directory.path() + "/" + std::string(name));
}

}  // namespace

Result<std::unique_ptr<SnapshotFileWriter>> SnapshotFileWriter::create(
    Directory& directory, const SnapshotFileInfo& info) {
  TRY_ASSIGN(leftover, directory.exists(kSnapshotFileTemporaryName));
  if (leftover) {
    TRY(directory.remove(kSnapshotFileTemporaryName));
  }
  TRY_ASSIGN(file, directory.open(kSnapshotFileTemporaryName, OpenMode::kCreate));
  std::unique_ptr<SnapshotFileWriter> writer(
      new SnapshotFileWriter(directory, std::move(file), info));
  const auto header = encode_header(info);
  TRY(writer->file_->write_at(0, header));
  writer->snapshot_file_crc_ = load_le<std::uint32_t>(header, kHeaderCrcAt);
  writer->position_ = kHeaderBytes;
  return writer;
}

SnapshotFileWriter::~SnapshotFileWriter() {
  if (named_) return;
  file_.reset();
  (void)directory_.remove(kSnapshotFileTemporaryName);
}

Result<void> SnapshotFileWriter::add(std::string_view key, std::string_view value) {
  CHECK(pairs_ == 0 || key > last_key_);
  const std::size_t bytes = kPairHeadBytes + key.size() + value.size();
  if (bytes > kSnapshotFileChunkMax) {
    return fail(Errc::kTooLarge, fmt::format("a key/value pair of {} bytes exceeds the limit of {}",
                                             bytes, kSnapshotFileChunkMax));
  }
  if (chunk_.size() + bytes > kSnapshotFileChunkMax) {
    TRY(flush_chunk());
  }
  const std::size_t at = chunk_.size();
  chunk_.resize(at + kPairHeadBytes);
  store_le<std::uint32_t>(chunk_, at, static_cast<std::uint32_t>(key.size()));
  store_le<std::uint32_t>(chunk_, at + 4, static_cast<std::uint32_t>(value.size()));
  for (const std::string_view part : {key, value}) {
    const Bytes view = std::as_bytes(std::span(part));
    chunk_.insert(chunk_.end(), view.begin(), view.end());
  }
  last_key_ = key;
  ++pairs_;
  const bool large =
      chunk_.size() >= kSnapshotFileChunkBytes || buggify(Buggify::kStorageSmallChunk);
  return large ? flush_chunk() : Result<void>();
}

Result<void> SnapshotFileWriter::write_chunk(ChunkKind kind) {
  std::array<std::byte, kChunkHeadBytes> head{};
  store_le<std::uint32_t>(head, 0,
                          kind == ChunkKind::kEnd ? 0 : static_cast<std::uint32_t>(chunk_.size()));
  store_le<std::uint32_t>(head, 4, chunk_crc(snapshot_file_crc_, position_, chunk_));
  TRY(file_->write_at(position_, head));
  TRY(file_->write_at(position_ + kChunkHeadBytes, chunk_));
  position_ += kChunkHeadBytes + chunk_.size();
  chunk_.clear();
  return {};
}

Result<void> SnapshotFileWriter::flush_chunk() {
  return chunk_.empty() ? Result<void>() : write_chunk(ChunkKind::kPairs);
}

Result<void> SnapshotFileWriter::finish() {
  TRY(flush_chunk());
  chunk_.resize(kEndBytes - kChunkHeadBytes);
  store_le<std::uint64_t>(chunk_, 0, pairs_);
  TRY(write_chunk(ChunkKind::kEnd));
  TRY(file_->sync());
  file_.reset();
  TRY(directory_.rename(kSnapshotFileTemporaryName, snapshot_file_name(info_.applied.index)));
  named_ = true;
  TRY(directory_.sync());
  return remove_old_snapshot_files(directory_);
}

std::string snapshot_file_name(Index index) {
  return fmt::format("{}{:020}", kNamePrefix, index.value());
}

Index snapshot_file_index(std::string_view name) {
  const std::string_view digits = name.substr(std::min(kNamePrefix.size(), name.size()));
  std::uint64_t index = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), index);
  return Index(index);
}

Result<std::vector<std::string>> list_snapshot_files(const Directory& directory) {
  TRY_ASSIGN(names, directory.list());
  std::erase_if(names, [](const std::string& name) { return !is_snapshot_file_name(name); });
  std::ranges::reverse(names);
  return names;
}

Result<SnapshotFileInfo> read_snapshot_file(Directory& directory, std::string_view name,
                                            const SnapshotFileVisitor& visit) {
  TRY_ASSIGN(reader, open_snapshot_file(directory, name));
  TRY_ASSIGN(info, reader.read_header());
  for (;;) {
    TRY_ASSIGN(chunk, reader.next_chunk());
    if (chunk.empty()) {
      return info;
    }
    TRY(reader.read_pairs(chunk, visit));
  }
}

Result<SnapshotFileCheck> check_snapshot_file(Directory& directory, std::string_view name) {
  TRY_ASSIGN(reader, open_snapshot_file(directory, name));
  SnapshotFileCheck check;
  TRY_ASSIGN(size, reader.file_bytes());
  check.file_bytes = size;
  const auto run = [&]() -> Result<void> {
    TRY_ASSIGN(info, reader.read_header());
    check.info = info;
    for (;;) {
      TRY_ASSIGN(chunk, reader.next_chunk());
      if (chunk.empty()) break;
      TRY(reader.read_pairs(chunk,
                            [](std::string_view, std::string_view) { return Result<void>(); }));
    }
    return {};
  };
  const auto whole = run();
  check.good_bytes = reader.position();
  if (!whole && whole.error().code() != Errc::kCorrupt) return std::unexpected(whole.error());
  if (!whole) check.corruption = whole.error().message();
  return check;
}

Result<SnapshotFileInfo> read_snapshot_file_info(Directory& directory, std::string_view name) {
  TRY_ASSIGN(reader, open_snapshot_file(directory, name));
  return reader.read_header();
}

}  // namespace lignum::storage
