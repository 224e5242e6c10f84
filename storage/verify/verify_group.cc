#include "storage/verify/verify_group.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/log_position.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/summary_file.h"
#include "storage/node/snapshot_file.h"
#include "storage/node/snapshot_file_transfer.h"
#include "storage/verify/verify_report.h"
#include "storage/verify/verify_segment.h"

namespace lignum::storage {

namespace {

constexpr const char* kGroupHalts = "the group is halted at the next start; nothing is changed";

// Checks the manifest. run() returns nothing if it is lost.
class ManifestVerifier {
 public:
  ManifestVerifier(ByteAccounting& accounting, Directory& directory, const std::string& path)
      : accounting_(accounting), directory_(directory), path_(path + "/" + kManifestName) {}

  std::optional<Manifest> run(VerifiedGroup& group) {
    if (!directory_.exists(kManifestName).value_or(true)) {
      accounting_.find({.kind = FindingKind::kCorruption,
                        .path = path_,
                        .what = "it is missing, so the list of this group's segments is lost",
                        .meaning = kGroupHalts});
      return std::nullopt;
    }
    const auto bytes = begin_file(accounting_, directory_, kManifestName, path_);
    if (!bytes) return std::nullopt;
    const auto read = read_manifest(directory_);
    if (!read && read.error().code() != Errc::kCorrupt) {
      end_unchecked(accounting_, bytes->size(), read.error(),
                    "the group is halted while the manifest is unreadable; it may be intact, so do "
                    "not remove it");
      return std::nullopt;
    }
    if (!read) {
      accounting_.corruption(0, bytes->size(), "both copies of the manifest are corrupt",
                             kGroupHalts);
      accounting_.use_until(bytes->size(), ByteUse::kCorrupt);
      accounting_.end_file();
      return std::nullopt;
    }
    map(*bytes, *read);
    const Manifest& manifest = read->manifest;
    if (!group.incarnation_known) group.incarnation = manifest.incarnation;
    if (manifest.group == group.group && manifest.incarnation == group.incarnation) {
      return manifest;
    }
    accounting_.find(
        {.kind = FindingKind::kCorruption,
         .path = path_,
         .what = fmt::format("it belongs to group {} of incarnation {:x}, not to group {} "
                             "of {:x}: was a directory copied here?",
                             manifest.group.value(), manifest.incarnation.value(),
                             group.group.value(), group.incarnation.value()),
         .meaning = kGroupHalts});
    return std::nullopt;
  }

 private:
  void map(Bytes file, const ManifestRead& read) {
    const std::uint64_t copy = round_up_to_block(read.good.front().bytes);
    if (read.good.size() == 1) {
      const std::uint64_t begin = read.good.front().position == 0 ? copy : 0;
      const std::uint64_t end = begin == 0 ? read.good.front().position : 2 * copy;
      accounting_.corruption(begin, end - begin, "one of two copies is corrupt",
                             "the next start rewrites it from the other copy");
    }
    for (const ManifestRead::Copy& good : read.good) {
      if (good.position < accounting_.position()) continue;
      accounting_.use_until(good.position, ByteUse::kCorrupt);
      accounting_.use_until(good.position + good.bytes, ByteUse::kManifest);
      zeros(good.position + copy, ByteUse::kPadding, file);
    }
    if (accounting_.position() < 2 * copy) {
      accounting_.use_until(std::min<std::uint64_t>(2 * copy, file.size()), ByteUse::kCorrupt);
    }
    zeros(file.size(), ByteUse::kZeroTail, file);
    accounting_.end_file();
  }
  void zeros(std::uint64_t end, ByteUse use, Bytes file) {
    accounting_.zeros_until(std::min<std::uint64_t>(end, file.size()), use, file,
                            "the manifest is intact; only unused bytes changed");
  }

  ByteAccounting& accounting_;
  Directory& directory_;
  const std::string path_;
};

class GroupLogVerifier {
 public:
  GroupLogVerifier(ByteAccounting& accounting, Directory& directory, const std::string& path,
                   VerifiedGroup& group)
      : accounting_(accounting), directory_(directory), path_(path), group_(group) {}

  Result<std::optional<VerifiedLog>> run() {
    const auto manifest = ManifestVerifier(accounting_, directory_, path_).run(group_);
    TRY_ASSIGN(names, directory_.list());
    if (!manifest) {
      list_unchecked(names);
      return std::nullopt;
    }
    LogPosition position = manifest->segments.front().before;
    for (const SegmentRecord& record : manifest->segments) {
      check_record(record, position, &record == &manifest->segments.back());
      position = segment(record);
    }
    const std::set<SegmentId> listed = listed_segments(*manifest);
    for (const std::string& name : names) list_other(name, listed);
    return VerifiedLog{.before = intact_after(*manifest), .last = position.id.index};
  }

 private:
  // Returns the entry before SegmentedLog::first_index(), which is after the newest hole.
  static Index intact_after(const Manifest& manifest) {
    Index before = manifest.segments.back().before.id.index;
    for (auto at = std::next(manifest.segments.rbegin()); at != manifest.segments.rend(); ++at) {
      if (at->after.id.index != before || at->holes) break;
      before = at->before.id.index;
    }
    return before;
  }

  // Checks that the record continues the previous one, by the same rules as recovery.
  void check_record(const SegmentRecord& record, const LogPosition& position, bool active) {
    std::string error;
    if (record.sealed == active) {
      error = "is in the wrong state";
    } else if (record.before.id.index < position.id.index ||
               (record.before.id.index == position.id.index && record.before != position)) {
      error = fmt::format("begins after entry {}, and the one before it ends with entry {}",
                          record.before.id.index.value(), position.id.index.value());
    }
    if (error.empty()) return;
    accounting_.find({.kind = FindingKind::kCorruption,
                      .path = path_ + "/" + kManifestName,
                      .what = fmt::format("segment {:016x} {}", record.id.value(), error),
                      .meaning = kGroupHalts});
  }

  LogPosition segment(const SegmentRecord& record) {
    const std::string name = segment_file_name(record.id);
    const std::string path = path_ + "/" + name;
    const LogPosition& guess = record.sealed ? record.after : record.before;
    accounting_.totals().segments += 1;
    if (!directory_.exists(name).value_or(true)) {
      accounting_.find({.kind = FindingKind::kCorruption,
                        .path = path,
                        .what = "a segment of the log is missing",
                        .meaning = kGroupHalts});
      return guess;
    }
    const auto file = open_segment(directory_, name);
    if (const auto columns = file ? columns_of(**file) : nullptr) {
      accounting_.begin(path);
      verify_compressed_segment(accounting_, group_, record, **file, *columns);
      return guess;
    }
    const auto bytes = begin_file(accounting_, directory_, name, path);
    if (!bytes) return guess;
    const LogPosition position = record.sealed
                                     ? verify_sealed_segment(accounting_, group_, record, *bytes)
                                     : verify_active_segment(accounting_, group_, record, *bytes);
    accounting_.end_file();
    return position;
  }

  void list_other(const std::string& name, const std::set<SegmentId>& listed) {
    const SegmentId id = segment_of_file(name);
    if ((listed.contains(id) && name == segment_file_name(id)) || name == kManifestName) return;
    if (is_orphan_file(name, listed)) {
      list_orphan(accounting_, directory_, name, path_ + "/" + name);
    } else if (name == kSummaryFileName) {
      account_unread_file(accounting_, directory_, name, path_ + "/" + name, ByteUse::kSummaries,
                          "");
    } else if (name.ends_with(kSearchIndexSuffix)) {
      account_unread_file(accounting_, directory_, name, path_ + "/" + name, ByteUse::kSearchIndex,
                          "");
    } else {
      account_unread_file(accounting_, directory_, name, path_ + "/" + name, ByteUse::kUnused,
                          "unknown file; logd ignores it");
    }
  }

  void list_unchecked(const std::vector<std::string>& names) {
    for (const std::string& name : names) {
      if (name == kManifestName) continue;
      const std::string path = path_ + "/" + name;
      accounting_.begin(path);
      accounting_.find({.kind = FindingKind::kUnchecked,
                        .path = path,
                        .what = "not checked",
                        .meaning = "its contents cannot be verified without the manifest"});
      const auto file = directory_.open(name, OpenMode::kRead);
      accounting_.use_until(file ? (*file)->size().value_or(0) : 0, ByteUse::kUnused);
      accounting_.end_file();
    }
  }

  ByteAccounting& accounting_;
  Directory& directory_;
  const std::string path_;
  VerifiedGroup& group_;
};

// Checks one snapshot file. Returns its index if it is intact.
std::optional<Index> verify_snapshot_file(ByteAccounting& accounting, Directory& directory,
                                          const std::string& name, const std::string& path,
                                          const VerifiedGroup& group) {
  constexpr const char* kMeaning =
      "the next start uses the other snapshot file, or state/, and the log";
  accounting.begin(path);
  accounting.totals().snapshot_files += 1;
  const auto check = check_snapshot_file(directory, name);
  if (!check) {
    accounting.corruption(0, 0, check.error().message(), kMeaning);
    accounting.end_file();
    return std::nullopt;
  }
  // Remove the path, because the finding already names it.
  const std::size_t named = check->corruption.find(name + ": ");
  std::string corruption = named == std::string::npos
                               ? check->corruption
                               : check->corruption.substr(named + name.size() + 2);
  if (corruption.empty() &&
      (check->info.group != group.group ||
       (group.incarnation_known && check->info.incarnation != group.incarnation))) {
    corruption = "the snapshot file belongs to another group";
  }
  accounting.use_until(check->good_bytes, ByteUse::kSnapshotFile);
  if (!corruption.empty()) {
    accounting.corruption(check->good_bytes, check->file_bytes - check->good_bytes, corruption,
                          kMeaning);
  }
  accounting.use_until(check->file_bytes, ByteUse::kCorrupt);
  accounting.end_file();
  return corruption.empty() ? std::optional(check->info.applied.index) : std::nullopt;
}

// Checks all snapshot files and returns the last entry that an intact one covers.
Result<Index> newest_snapshot_file(ByteAccounting& accounting, Directory& directory,
                                   const std::string& path, const VerifiedGroup& group,
                                   const std::optional<VerifiedLog>& log) {
  TRY_ASSIGN(names, directory.list());
  TRY_ASSIGN(snapshot_files, list_snapshot_files(directory));
  Index newest;
  for (const std::string& name : names) {
    const std::string whole = fmt::format("{}/{}", path, name);
    if (std::ranges::find(snapshot_files, name) != snapshot_files.end()) {
      const auto index = verify_snapshot_file(accounting, directory, name, whole, group);
      newest = std::max(newest, index.value_or(Index()));
    } else if (name == kSnapshotFileTemporaryName || name == kSnapshotFilePartName) {
      // After the switch to a snapshot, this may be the only copy of the state, even though it has
      // not been renamed yet.
      const auto part = name == kSnapshotFilePartName ? check_snapshot_file(directory, name)
                                                      : Result<SnapshotFileCheck>();
      const bool installed = part && part->corruption.empty() && log &&
                             part->info.incarnation == group.incarnation &&
                             part->info.applied.index <= log->last;
      if (!installed) {
        list_orphan(accounting, directory, name, whole);
        continue;
      }
      newest = std::max(newest, part->info.applied.index);
      list_orphan(accounting, directory, name, whole,
                  fmt::format("a received snapshot file up to entry {}, not yet installed",
                              part->info.applied.index.value()),
                  "the next start installs it if the log has that entry: do not remove it");
    } else {
      account_unread_file(accounting, directory, name, whole, ByteUse::kUnused,
                          name == kScrubPositionFileName ? "" : "unknown file; logd ignores it");
    }
  }
  return newest;
}

}  // namespace

Result<std::optional<VerifiedLog>> verify_group_log(ByteAccounting& accounting,
                                                    Directory& directory, const std::string& path,
                                                    VerifiedGroup& group) {
  return GroupLogVerifier(accounting, directory, path, group).run();
}

Result<void> verify_snapshot_files(ByteAccounting& accounting, Directory* directory,
                                   const std::string& path, const VerifiedGroup& group,
                                   const std::optional<VerifiedLog>& log) {
  Index newest;
  if (directory != nullptr) {
    TRY_ASSIGN(found, newest_snapshot_file(accounting, *directory, path, group, log));
    newest = found;
  }
  if (!log) return {};
  if (newest < log->before) {
    accounting.find(
        {.kind = FindingKind::kCorruption,
         .path = path,
         .what =
             fmt::format("the log begins after entry {}, and no intact snapshot file reaches it",
                         log->before.value()),
         .meaning = "the group can open only while state/ is intact: do not remove it"});
  }
  if (newest > log->last) {
    accounting.find(
        {.kind = FindingKind::kCorruption,
         .path = path,
         .what = fmt::format("a snapshot file covers entry {}, but the log ends with entry {}: "
                             "entries are missing, or older files were restored",
                             newest.value(), log->last.value()),
         .meaning = kGroupHalts});
  }
  return {};
}

}  // namespace lignum::storage
