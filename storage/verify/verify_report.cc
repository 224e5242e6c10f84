#include "storage/verify/verify_report.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"
#include "storage/log/segment_frame_scanner.h"

namespace lignum::storage {

namespace {

constexpr std::uint64_t kNearBytes = 512;

}  // namespace

std::string_view byte_use_name(ByteUse use) {
  switch (use) {
    case ByteUse::kHeader:
      return "header";
    case ByteUse::kEntries:
      return "entries";
    case ByteUse::kSyncMarkers:
      return "sync marker";
    case ByteUse::kSkips:
      return "skip";
    case ByteUse::kCutOff:
      return "truncated entries";
    case ByteUse::kCompressed:
      return "compressed segment";
    case ByteUse::kSearchIndex:
      return "search index";
    case ByteUse::kSummaries:
      return "segment summaries";
    case ByteUse::kFooter:
      return "footer";
    case ByteUse::kManifest:
      return "manifest copy";
    case ByteUse::kHardState:
      return "terms and votes";
    case ByteUse::kIdentity:
      return "identity copy";
    case ByteUse::kSnapshotFile:
      return "snapshot";
    case ByteUse::kDatabase:
      return "database";
    case ByteUse::kPadding:
      return "padding (zeros)";
    case ByteUse::kZeroTail:
      return "zero tail";
    case ByteUse::kTorn:
      return "unused: torn write";
    case ByteUse::kCorrupt:
      return "CORRUPT";
    case ByteUse::kUnused:
      return "unused: not read";
  }
  return "?";
}

bool is_never_read(ByteUse use) { return use == ByteUse::kTorn || use == ByteUse::kUnused; }

std::string_view finding_kind_name(FindingKind kind) {
  switch (kind) {
    case FindingKind::kCorruption:
      return "corruption";
    case FindingKind::kTorn:
      return "torn";
    case FindingKind::kOrphan:
      return "orphan";
    case FindingKind::kUnchecked:
      return "unchecked";
  }
  return "?";
}

std::uint64_t VerifyTotals::unread_bytes() const {
  std::uint64_t sum = 0;
  for (std::size_t use = 0; use < kByteUses; ++use) {
    if (is_never_read(static_cast<ByteUse>(use))) sum += used.at(use);
  }
  return sum;
}

void ByteAccounting::begin(std::string path) {
  CHECK(map_.empty());
  path_ = std::move(path);
  position_ = 0;
}

void ByteAccounting::use_until(std::uint64_t end, ByteUse use) {
  CHECK(end >= position_);
  if (end == position_) return;
  if (!map_.empty() && map_.back().use == use) {
    map_.back().end = end;
  } else {
    map_.push_back({.begin = position_, .end = end, .use = use});
  }
  totals_.used.at(static_cast<std::size_t>(use)) += end - position_;
  position_ = end;
}

void ByteAccounting::zeros_until(std::uint64_t end, ByteUse use, Bytes file,
                                 std::string_view meaning) {
  if (position_ >= end) return;
  // The range is usually all zeros, which content_end() skips a block at a time.
  const std::uint64_t zeros_from = content_end(file.first(end), position_);
  const auto next_bad = [&](std::uint64_t from) {
    while (from < zeros_from && file[from] == std::byte{0}) ++from;
    return from < zeros_from ? from : end;
  };
  for (std::uint64_t bad = next_bad(position_); position_ < end; bad = next_bad(position_)) {
    use_until(bad, use);
    if (bad == end) return;
    // Corrupt bytes may include zeros, so merge nearby ranges into one finding.
    std::uint64_t bad_end = bad + 1;
    for (std::uint64_t next = next_bad(bad_end); next < end && next - bad_end < kNearBytes;
         next = next_bad(bad_end)) {
      bad_end = next + 1;
    }
    corruption(bad, bad_end - bad, "expected zeros, found other bytes", std::string(meaning));
    use_until(bad_end, ByteUse::kCorrupt);
  }
}

void ByteAccounting::end_file() {
  totals_.files += 1;
  totals_.bytes += position_;
  visitor_.on_file(path_, map_);
  map_.clear();
}

void ByteAccounting::find(const Finding& finding) {
  totals_.findings.at(static_cast<std::size_t>(finding.kind)) += 1;
  visitor_.on_finding(finding);
}

namespace {

constexpr std::size_t kChunkBytes = std::size_t{1} << 20;

struct OpenFile {
  std::unique_ptr<File> file;
  std::uint64_t bytes = 0;
};

Result<OpenFile> open_sized(Directory& directory, std::string_view name) {
  OpenFile opened;
  TRY_ASSIGN(file, directory.open(name, OpenMode::kRead));
  opened.file = std::move(file);
  TRY_ASSIGN(size, opened.file->size());
  opened.bytes = size;
  return opened;
}

// Reads block by block. Unreadable blocks become zeros, with one finding for each run of them.
void read_around(ByteAccounting& accounting, const File& file, std::uint64_t begin,
                 std::span<std::byte> out) {
  std::uint64_t bad_bytes = 0;
  std::string reason;
  const auto report_range = [&](std::uint64_t end) {
    if (bad_bytes == 0) return;
    accounting.corruption(end - bad_bytes, bad_bytes, "read error: " + reason,
                          "the disk is failing: copy the directory elsewhere first");
    bad_bytes = 0;
  };
  for (std::size_t at = 0; at < out.size(); at += kBlockBytes) {
    const std::size_t count = std::min(kBlockBytes, out.size() - at);
    const auto read = file.read_at(begin + at, out.subspan(at, count));
    if (read) {
      report_range(begin + at);
      continue;
    }
    reason = read.error().message();
    std::ranges::fill(out.subspan(at, count), std::byte{0});
    bad_bytes += count;
  }
  report_range(begin + out.size());
}

}  // namespace

std::optional<std::vector<std::byte>> begin_file(ByteAccounting& accounting, Directory& directory,
                                                 std::string_view name, const std::string& path) {
  accounting.begin(path);
  const auto opened = open_sized(directory, name);
  if (!opened) {
    accounting.corruption(0, 0, "cannot open the file: " + opened.error().message(),
                          "check its permissions and the disk");
    accounting.end_file();
    return std::nullopt;
  }
  if (opened->bytes > kVerifiedFileMax) {
    accounting.corruption(0, opened->bytes, "the file is larger than any that logd writes",
                          "it was not read");
    accounting.use_until(opened->bytes, ByteUse::kCorrupt);
    accounting.end_file();
    return std::nullopt;
  }
  std::vector<std::byte> bytes(opened->bytes);
  for (std::size_t at = 0; at < bytes.size(); at += kChunkBytes) {
    const std::span<std::byte> chunk =
        std::span(bytes).subspan(at, std::min(kChunkBytes, bytes.size() - at));
    if (!opened->file->read_at(at, chunk)) read_around(accounting, *opened->file, at, chunk);
  }
  return bytes;
}

void end_unchecked(ByteAccounting& accounting, std::uint64_t bytes, const Error& error,
                   std::string_view meaning) {
  accounting.find({.kind = FindingKind::kUnchecked,
                   .path = accounting.path(),
                   .byte = 0,
                   .bytes = bytes,
                   .what = "could not be read: " + error.message(),
                   .meaning = std::string(meaning)});
  accounting.use_until(bytes, ByteUse::kUnused);
  accounting.end_file();
}

void account_unread_file(ByteAccounting& accounting, Directory& directory, std::string_view name,
                         const std::string& path, ByteUse use, std::string_view meaning) {
  accounting.begin(path);
  const auto opened = open_sized(directory, name);
  const std::uint64_t bytes = opened ? opened->bytes : 0;
  if (!meaning.empty()) {
    accounting.find({.kind = FindingKind::kOrphan,
                     .path = path,
                     .byte = 0,
                     .bytes = bytes,
                     .what = "not part of the log",
                     .meaning = std::string(meaning)});
  }
  accounting.use_until(bytes, use);
  accounting.end_file();
}

void list_orphan(ByteAccounting& accounting, Directory& directory, std::string_view name,
                 const std::string& path, std::string_view what, std::string_view meaning) {
  const auto bytes = begin_file(accounting, directory, name, path);
  if (!bytes) return;
  const bool zeros = content_end(*bytes, 0) == 0;
  if (!zeros) {
    accounting.find({.kind = FindingKind::kOrphan,
                     .path = path,
                     .byte = 0,
                     .bytes = bytes->size(),
                     .what = std::string(what),
                     .meaning = std::string(meaning)});
  }
  accounting.use_until(bytes->size(), zeros ? ByteUse::kZeroTail : ByteUse::kUnused);
  accounting.end_file();
}

}  // namespace lignum::storage
