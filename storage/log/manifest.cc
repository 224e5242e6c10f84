#include "storage/log/manifest.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <expected>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"

namespace lignum::storage {

namespace {

// One copy: magic u32, CRC u32 (of the rest), version u32, body length u32, body, zeros up to a
// whole block. The second copy follows the first.
constexpr std::size_t kCopyHeaderBytes = 16;
constexpr std::size_t kManifestCrcFrom = 8;
constexpr std::size_t kBodyFixedBytes = 40;
constexpr std::size_t kLogPositionBytes = 40;
constexpr std::size_t kRecordBytes = 48 + 2 * kLogPositionBytes;
constexpr std::uint64_t kSealedFlag = 1;
constexpr std::uint64_t kHolesFlag = 2;
constexpr std::uint64_t kCutFlag = 4;
// Extra space in a prepared file, for segments that are added later.
constexpr std::size_t kSpareSlackBytes = 4 * kBlockBytes;

class Put {
 public:
  explicit Put(std::span<std::byte> out) : out_(out) {}
  void u64(std::uint64_t value) {
    store_le<std::uint64_t>(out_, at_, value);
    at_ += sizeof(value);
  }
  void position(const LogPosition& position) {
    u64(position.id.term.value());
    u64(position.id.index.value());
    u64(position.chain.low);
    u64(position.chain.high);
    u64(static_cast<std::uint64_t>(to_micros(position.append_time)));
  }

 private:
  std::span<std::byte> out_;
  std::size_t at_ = 0;
};

class Get {
 public:
  // The caller has checked the length.
  explicit Get(Bytes in) : in_(in) {}
  std::uint64_t u64() {
    const auto value = load_le<std::uint64_t>(in_, at_);
    at_ += sizeof(value);
    return value;
  }
  LogPosition position() {
    LogPosition position;
    position.id.term = Term(u64());
    position.id.index = Index(u64());
    position.chain.low = u64();
    position.chain.high = u64();
    position.append_time = wall_time(static_cast<std::int64_t>(u64()));
    return position;
  }

 private:
  Bytes in_;
  std::size_t at_ = 0;
};

// Each copy is padded to whole blocks, so that one bad block cannot affect both.
std::size_t copy_bytes(const Manifest& manifest) {
  return round_up_to_block(kCopyHeaderBytes + kBodyFixedBytes +
                           manifest.segments.size() * kRecordBytes);
}

// Returns both copies. They are equal on purpose: if the fallback were the previous version,
// recovery would delete the segments that were added since as orphans.
AlignedBuffer encode(const Manifest& manifest) {
  const std::size_t size = copy_bytes(manifest);
  AlignedBuffer buffer(2 * size);
  const std::span<std::byte> out = buffer.span();
  const std::size_t body = kBodyFixedBytes + manifest.segments.size() * kRecordBytes;
  store_le<std::uint32_t>(out, 0, kManifestMagic);
  store_le<std::uint32_t>(out, 8, kSegmentVersion);
  store_le<std::uint32_t>(out, 12, static_cast<std::uint32_t>(body));
  Put put(out.subspan(kCopyHeaderBytes));
  put.u64(manifest.group.value());
  put.u64(manifest.incarnation.value());
  put.u64(manifest.truncation);
  put.u64(manifest.next_segment.value());
  put.u64(manifest.segments.size());
  for (const SegmentRecord& record : manifest.segments) {
    put.u64(record.id.value());
    put.position(record.before);
    put.u64(record.file_bytes);
    put.u64((record.sealed ? kSealedFlag : 0) | (record.holes ? kHolesFlag : 0) |
            (record.cut ? kCutFlag : 0));
    put.position(record.after);
    put.u64(record.frames_end);
    put.u64(record.footer_at);
    put.u64(record.footer_bytes);
  }
  store_le<std::uint32_t>(
      out, 4,
      crc32c(Bytes(out).subspan(kManifestCrcFrom, kCopyHeaderBytes - kManifestCrcFrom + body)));
  std::copy_n(out.begin(), size, out.begin() + static_cast<std::ptrdiff_t>(size));
  return buffer;
}

struct DecodedCopy {
  Manifest manifest;
  std::size_t bytes = 0;
};

std::optional<DecodedCopy> decode_copy(Bytes in) {
  if (in.size() < kCopyHeaderBytes || load_le<std::uint32_t>(in) != kManifestMagic ||
      load_le<std::uint32_t>(in, 8) != kSegmentVersion) {
    return std::nullopt;
  }
  const std::size_t body = load_le<std::uint32_t>(in, 12);
  // The checksum cannot be verified without this length, so the length is bounded first.
  if (body < kBodyFixedBytes || body > in.size() - kCopyHeaderBytes) return std::nullopt;
  if (load_le<std::uint32_t>(in, 4) !=
      crc32c(in.subspan(kManifestCrcFrom, kCopyHeaderBytes - kManifestCrcFrom + body))) {
    return std::nullopt;
  }
  Get get(in.subspan(kCopyHeaderBytes, body));
  Manifest manifest;
  manifest.group = GroupId(static_cast<std::uint32_t>(get.u64()));
  manifest.incarnation = GroupIncarnation(get.u64());
  manifest.truncation = get.u64();
  manifest.next_segment = SegmentId(get.u64());
  const std::uint64_t count = get.u64();
  // Every log has an active segment. An empty list would make orphans of all files.
  if (count == 0 || body != kBodyFixedBytes + count * kRecordBytes) return std::nullopt;
  for (std::uint64_t i = 0; i < count; ++i) {
    SegmentRecord record;
    record.id = SegmentId(get.u64());
    record.before = get.position();
    record.file_bytes = get.u64();
    const std::uint64_t flags = get.u64();
    record.sealed = (flags & kSealedFlag) != 0;
    record.holes = (flags & kHolesFlag) != 0;
    record.cut = (flags & kCutFlag) != 0;
    record.after = get.position();
    record.frames_end = get.u64();
    record.footer_at = get.u64();
    record.footer_bytes = get.u64();
    manifest.segments.push_back(record);
  }
  return DecodedCopy{.manifest = std::move(manifest), .bytes = kCopyHeaderBytes + body};
}

// Creates an empty file and replaces an existing one.
Result<std::unique_ptr<File>> make_spare(Directory& directory) {
  TRY_ASSIGN(exists, directory.exists(kManifestSpareName));
  if (exists) TRY(directory.remove(kManifestSpareName));
  return directory.open(kManifestSpareName, OpenMode::kCreate);
}

}  // namespace

std::string segment_file_name(SegmentId id) {
  return fmt::format("{:016x}{}", id.value(), kSegmentSuffix);
}

std::string search_index_file_name(SegmentId id) {
  return fmt::format("{:016x}{}", id.value(), kSearchIndexSuffix);
}

std::string unfinished_file_name(SegmentId id) {
  return fmt::format("{:016x}{}", id.value(), kUnfinishedSuffix);
}

std::string scratch_file_name(SegmentId id) {
  return fmt::format("{:016x}.plain{}", id.value(), kUnfinishedSuffix);
}

std::set<SegmentId> listed_segments(const Manifest& manifest) {
  std::set<SegmentId> listed;
  for (const SegmentRecord& record : manifest.segments) listed.insert(record.id);
  return listed;
}

SegmentId segment_of_file(const std::string& name) {
  return SegmentId(std::strtoull(name.c_str(), nullptr, 16));
}

bool is_orphan_file(const std::string& name, const std::set<SegmentId>& listed) {
  // Recovery deletes orphans, so a file with a suffix that the log does not use is never one.
  if (!name.ends_with(kSegmentSuffix) && !name.ends_with(kSearchIndexSuffix)) {
    return name == kManifestSpareName || name.ends_with(kUnfinishedSuffix);
  }
  const SegmentId id = segment_of_file(name);
  return !listed.contains(id) ||
         (name != segment_file_name(id) && name != search_index_file_name(id));
}

Result<ManifestRead> read_manifest(Directory& directory) {
  TRY_ASSIGN(file, directory.open(kManifestName, OpenMode::kRead));
  TRY_ASSIGN(size, file->size());
  // Ten times the size of a manifest with 100,000 segments.
  constexpr std::uint64_t kBytesMax = std::uint64_t{256} << 20;
  std::vector<std::byte> bytes(std::min(size, kBytesMax));
  // Both copies are equal and were synced before the file was renamed, so either can be used.
  TRY_ASSIGN(unreadable, read_readable_blocks(*file, 0, bytes));
  ManifestRead found;
  found.file_bytes = size;
  // Search for the second copy: its position depends on the length of the first, which may be
  // corrupt.
  for (std::size_t at = 0; at < bytes.size(); at += kBlockBytes) {
    auto copy = decode_copy(Bytes(bytes).subspan(at));
    if (!copy) continue;
    if (found.good.empty()) found.manifest = std::move(copy->manifest);
    found.good.push_back({.position = at, .bytes = copy->bytes});
  }
  // The disk may be able to read the block later, so the manifest is not lost yet.
  if (found.good.empty() && !unreadable.empty()) return std::unexpected(unreadable.front().error);
  if (found.good.empty()) {
    return fail(Errc::kCorrupt,
                fmt::format("{}/{}: byte 0: both copies of the manifest fail their checksums",
                            directory.path(), kManifestName));
  }
  return found;
}

Result<ManifestFile::Loaded> ManifestFile::load(Directory& directory) {
  TRY_ASSIGN(found, read_manifest(directory));
  Loaded loaded{
      .file = std::unique_ptr<ManifestFile>(new ManifestFile(directory, std::move(found.manifest))),
      .warning = std::nullopt};
  if (found.good.size() < 2) {
    // Restore the redundancy now, because the next bad block would cost the whole replica.
    const auto healed = loaded.file->edit([](Manifest&) {});
    // One copy is enough to open the log on a full disk. The next edit writes both.
    if (!healed && healed.error().code() != Errc::kNoSpace) return std::unexpected(healed.error());
    loaded.warning = fmt::format(
        "{}/{}: one of two copies was corrupt and {}", directory.path(), kManifestName,
        healed ? "has been rewritten" : "will be rewritten when there is enough disk space");
  }
  return loaded;
}

Result<std::unique_ptr<ManifestFile>> ManifestFile::create(Directory& directory,
                                                           Manifest manifest) {
  auto file = std::unique_ptr<ManifestFile>(new ManifestFile(directory, std::move(manifest)));
  TRY(file->edit([](Manifest&) {}));
  return file;
}

Manifest ManifestFile::current() const {
  const MutexLock lock(mutex_);
  return manifest_;
}

Result<void> ManifestFile::edit(const CopyableFunction<void(Manifest&)>& change) {
  // The lock is held during the I/O. A flush and the cleaner edit from different threads, and if
  // both started from the same version, the second would undo the change of the first.
  const MutexLock lock(mutex_);
  // The change is made to a copy, so that an edit that lacked disk space can be repeated without
  // being applied twice.
  Manifest next = manifest_;
  change(next);
  TRY(store(next));
  manifest_ = std::move(next);
  return {};
}

Result<void> ManifestFile::reserve() {
  const MutexLock lock(mutex_);
  return prepare(2 * copy_bytes(manifest_) + kSpareSlackBytes);
}

Result<void> ManifestFile::prepare(std::size_t bytes) {
  if (spare_ != nullptr && spare_bytes_ >= bytes) return {};
  spare_.reset();
  TRY_ASSIGN(file, make_spare(directory_));
  // Setting the size alone would allocate no blocks. Zeros that remain after the two copies are
  // harmless, because read_manifest() skips blocks that begin no valid copy.
  const AlignedBuffer zeros(bytes);
  TRY(file->write_at(0, zeros.bytes()));
  TRY(file->sync());
  spare_ = std::move(file);
  spare_bytes_ = zeros.size();
  return {};
}

Result<void> ManifestFile::store(const Manifest& manifest) {
  // An open directory stays writable after it has been moved. The edit would succeed, but the next
  // start would look for the manifest at the original path and not find it.
  TRY(directory_.check_path());
  const AlignedBuffer bytes = encode(manifest);
  // The prepared file is given up even if this attempt fails, since it may then contain parts of a
  // manifest that never took effect.
  std::unique_ptr<File> file = std::move(spare_);
  if (file == nullptr || spare_bytes_ < bytes.size()) {
    TRY_ASSIGN(made, make_spare(directory_));
    file = std::move(made);
  }
  TRY(file->write_at(0, bytes.bytes()));
  // Without the first sync, a power failure could leave the name on a file without content. Without
  // the second, it could bring back the old list after the caller has acknowledged entries in a new
  // segment, or deleted an old one.
  TRY(file->sync());
  TRY(directory_.rename(kManifestSpareName, kManifestName));
  return directory_.sync();
}

}  // namespace lignum::storage
