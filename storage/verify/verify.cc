#include "storage/verify/verify.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/node/hard_state_block.h"
#include "storage/node/hard_state_file.h"
#include "storage/node/identity_file.h"
#include "storage/node/replica_list.h"
#include "storage/text/encoding.h"
#include "storage/verify/verify_group.h"
#include "storage/verify/verify_report.h"
#include "storage/verify/verify_segment.h"

namespace lignum::storage {

namespace {

// Verification of the node's own files: its identity and its hard state.

constexpr const char* kVotesLost =
    "logd refuses to start: without the recorded votes, its replicas cannot safely vote again";
constexpr const char* kUnread =
    "logd refuses to start while the file is unreadable; it may be intact, so do not remove it";
constexpr const char* kHealed = "the next start rewrites it from an intact copy";

// Adjacent bad blocks with the same finding.
struct BadRun {
  std::uint64_t begin = 0;
  std::uint64_t end = 0;
  FindingKind kind = FindingKind::kCorruption;
  std::string what;
  std::string meaning;
};

class HardStateVerifier {
 public:
  HardStateVerifier(ByteAccounting& accounting, const HardStateFile::Examined& examined,
                    std::uint32_t groups)
      : accounting_(accounting), examined_(examined), groups_(groups) {}

  void run() {
    std::vector<BadRun> runs;
    for (const auto& bad : examined_.bad) {
      BadRun run = classify(bad);
      if (!runs.empty() && runs.back().end == run.begin && runs.back().what == run.what) {
        runs.back().end = run.end;
      } else {
        runs.push_back(std::move(run));
      }
    }
    for (const BadRun& run : runs) {
      use(run.begin, ByteUse::kHardState);
      accounting_.find({.kind = run.kind,
                        .path = accounting_.path(),
                        .byte = run.begin,
                        .bytes = run.end - run.begin,
                        .what = run.what,
                        .meaning = run.meaning});
      use(run.end, use_of(run.kind));
    }
    use(hard_state_position(GroupId(examined_.groups), 0, 0), ByteUse::kHardState);
    // Blocks that the headers do not count yet: a crash interrupted the growth of the file.
    accounting_.use_until(examined_.file_bytes, ByteUse::kUnused);
    accounting_.end_file();
  }

 private:
  static ByteUse use_of(FindingKind kind) {
    if (kind == FindingKind::kUnchecked) return ByteUse::kUnused;
    return kind == FindingKind::kTorn ? ByteUse::kTorn : ByteUse::kCorrupt;
  }
  void use(std::uint64_t end, ByteUse use) {
    accounting_.use_until(std::max(accounting_.position(), std::min(end, examined_.file_bytes)),
                          use);
  }

  [[nodiscard]] BadRun classify(const HardStateFile::Examined::BadBlock& bad) const {
    BadRun run{.begin = bad.position, .end = bad.position + kBlockBytes};
    if (!bad.group) {
      run.what = "one of two headers is corrupt";
      run.meaning = kHealed;
      return run;
    }
    const auto is = [&](const std::vector<GroupId>& groups) {
      return std::ranges::find(groups, *bad.group) != groups.end();
    };
    if (bad.group->value() >= groups_) {
      run.what = "a block reserved for future groups is corrupt";
      run.meaning = is(examined_.hidden)
                        ? "no vote is affected"
                        : "no vote is affected; the next start or a new group repairs it";
    } else if (is(examined_.hidden)) {
      run.kind = FindingKind::kUnchecked;
      run.what = fmt::format("the newest vote of group {} may be in unreadable blocks",
                             bad.group->value());
      run.meaning =
          "the group is halted while they are unreadable, because the replica may have voted";
    } else if (is(examined_.lost)) {
      run.what = fmt::format("term and vote of group {} are lost", bad.group->value());
      run.meaning =
          "the group is halted at the next start, because the replica cannot safely vote again";
    } else if (is(examined_.torn)) {
      run.kind = FindingKind::kTorn;
      run.what = fmt::format("torn write of a vote of group {}", bad.group->value());
      run.meaning = "the vote was never sent; the next start reverts to the previous one";
    } else {
      run.what = fmt::format("a copy of group {}'s term and vote is corrupt", bad.group->value());
      run.meaning = kHealed;
    }
    return run;
  }

  ByteAccounting& accounting_;
  const HardStateFile::Examined& examined_;
  const std::uint32_t groups_;
};

// Checks the file `identity`, which must exist. Returns nothing if the identity is lost.
// kUnsupported for an unsupported feature level.
Result<std::optional<NodeIdentity>> verify_identity(ByteAccounting& accounting, Directory& root) {
  const auto bytes = begin_file(accounting, root, kIdentityFileName, kIdentityFileName);
  if (!bytes) return std::nullopt;
  const auto read = read_identity(root);
  if (!read && read.error().code() == Errc::kUnsupported) return std::unexpected(read.error());
  if (!read && read.error().code() != Errc::kCorrupt) {
    end_unchecked(accounting, bytes->size(), read.error(), kUnread);
    return std::nullopt;
  }
  const std::optional<IdentityRead> whole = read.value_or(std::nullopt);
  if (!whole) {
    accounting.corruption(0, bytes->size(), "both copies are corrupt, or name different nodes",
                          "logd refuses to start: restore the file from a copy");
    accounting.use_until(bytes->size(), ByteUse::kCorrupt);
    accounting.end_file();
    return std::nullopt;
  }
  for (std::size_t copy = 0; copy < kIdentityCopies; ++copy) {
    const bool good = whole->good.at(copy);
    if (!good) {
      accounting.corruption(copy * kBlockBytes, kBlockBytes, "one of two copies is corrupt",
                            kHealed);
    }
    accounting.use_until(std::min<std::uint64_t>((copy + 1) * kBlockBytes, bytes->size()),
                         good ? ByteUse::kIdentity : ByteUse::kCorrupt);
  }
  if (accounting.position() < bytes->size()) {
    accounting.corruption(accounting.position(), bytes->size() - accounting.position(),
                          "unexpected trailing bytes", kHealed);
    accounting.use_until(bytes->size(), ByteUse::kCorrupt);
  }
  accounting.end_file();
  return whole->identity;
}

// Checks the file `hard-state`, which may be missing. `groups` is the number of groups of the node.
// kUnsupported as above.
Result<void> verify_hard_state(ByteAccounting& accounting, Directory& root, std::uint32_t groups) {
  TRY_ASSIGN(exists, root.exists(kHardStateFileName));
  if (!exists) {
    accounting.find({.kind = FindingKind::kCorruption,
                     .path = kHardStateFileName,
                     .what = "it is missing",
                     .meaning = kVotesLost});
    return {};
  }
  const auto bytes = begin_file(accounting, root, kHardStateFileName, kHardStateFileName);
  if (!bytes) return {};
  const auto examined = HardStateFile::examine(root);
  if (examined) {
    HardStateVerifier(accounting, *examined, groups).run();
    return {};
  }
  if (examined.error().code() == Errc::kUnsupported) return std::unexpected(examined.error());
  if (examined.error().code() != Errc::kCorrupt) {
    end_unchecked(accounting, bytes->size(), examined.error(), kUnread);
    return {};
  }
  accounting.corruption(0, kHardStateHeaderCopies * kBlockBytes, "both headers are corrupt",
                        kVotesLost);
  accounting.use_until(bytes->size(), ByteUse::kCorrupt);
  accounting.end_file();
  return {};
}

constexpr const char* kUnknownName = "unknown file; logd ignores it";
// Files that LevelDB writes but never reads.
constexpr std::array<std::string_view, 3> kDatabaseNotes = {"LOCK", "LOG", "LOG.old"};

std::optional<GroupId> parse_group_name(std::string_view name) {
  const auto number = parse_integer<std::uint32_t>(name);
  return number ? std::optional(GroupId(*number)) : std::nullopt;
}

class DirectoryVerifier {
 public:
  DirectoryVerifier(Directory& root, const VerifierOptions& options, VerifyVisitor& visitor)
      : root_(root), options_(options), accounting_(visitor) {}

  Result<VerifyTotals> run() {
    TRY_ASSIGN(names, root_.list());
    names_ = std::move(names);
    std::unique_ptr<DirectoryLock> lock;
    TRY_ASSIGN(complete, check_completeness());
    if (options_.take_lock) {
      TRY_ASSIGN(taken, root_.lock());
      lock = std::move(taken);
    }
    if (!complete) return accounting_.totals();
    if (has(kIdentityFileName)) {
      TRY_ASSIGN(identity, verify_identity(accounting_, root_));
      identity_ = identity;
    }
    TRY(find_groups());
    TRY(verify_hard_state(accounting_, root_, static_cast<std::uint32_t>(groups_.size())));
    for (const GroupId group : groups_) TRY(verify_group(group));
    TRY(verify_other_snapshot_files());
    TRY(verify_state());
    for (const std::string& name : names_) list_other(name);
    return accounting_.totals();
  }

 private:
  [[nodiscard]] bool has(std::string_view name) const {
    return std::ranges::find(names_, name) != names_.end();
  }
  // Opens an existing subdirectory. Returns null if there is none.
  [[nodiscard]] static Result<std::unique_ptr<Directory>> enter(Directory& parent,
                                                                const std::string& name) {
    TRY_ASSIGN(exists, parent.exists(name));
    if (!exists) return nullptr;
    return parent.open_directory(name);
  }

  // Returns false if there is nothing to check.
  Result<bool> check_completeness() {
    if (has(kIdentityFileName)) return true;
    if (has(kBootstrapFileName)) {
      accounting_.find({.kind = FindingKind::kOrphan,
                        .path = kBootstrapFileName,
                        .what = "creation of the directory was interrupted",
                        .meaning = "it contains no records; the next start recreates it"});
      return false;
    }
    if (!has(kHardStateFileName) && !has(kGroupsDirectoryName)) {
      return fail(Errc::kNotFound, root_.path() + ": not a logd data directory");
    }
    accounting_.find({.kind = FindingKind::kCorruption,
                      .path = kIdentityFileName,
                      .what = "it is missing",
                      .meaning = "logd refuses to start: restore the file from a copy"});
    return true;
  }

  Result<void> find_groups() {
    TRY_ASSIGN(directory, enter(root_, kGroupsDirectoryName));
    groups_directory_ = std::move(directory);
    if (groups_directory_ != nullptr) {
      TRY_ASSIGN(names, groups_directory_->list());
      for (const std::string& name : names) {
        if (const auto group = parse_group_name(name)) {
          groups_.push_back(*group);
        } else {
          account_unread_file(accounting_, *groups_directory_, name,
                              kGroupsDirectoryName + ("/" + name), ByteUse::kUnused, kUnknownName);
        }
      }
    }
    std::ranges::sort(groups_);
    accounting_.totals().groups = groups_.size();
    TRY_ASSIGN(complete, has_all_groups());
    if (!complete) {
      accounting_.find({.kind = FindingKind::kCorruption,
                        .path = kGroupsDirectoryName,
                        .what = "the directory of a group is missing",
                        .meaning = "logd refuses to start: its records are not here"});
    }
    TRY_ASSIGN(snapshot_files, enter(root_, kSnapshotFilesDirectoryName));
    snapshot_files_directory_ = std::move(snapshot_files);
    return {};
  }

  // Returns true if every expected group directory exists.
  Result<bool> has_all_groups() {
    const auto listed = load_replica_list(root_);
    if (!listed) {
      if (listed.error().code() != Errc::kCorrupt) return std::unexpected(listed.error());
      accounting_.find({.kind = FindingKind::kCorruption,
                        .path = kReplicasFileName,
                        .what = "it is corrupt",
                        .meaning = "logd refuses to start: restore the file from a copy"});
    }
    const auto replicas = listed.value_or(std::nullopt);
    if (!replicas) return !groups_.empty() && groups_.back().value() + 1 == groups_.size();
    return std::ranges::all_of(*replicas, [this](const LocalReplica& replica) {
      return std::ranges::binary_search(groups_, replica.group);
    });
  }

  // Finds snapshot files of groups whose log directory is missing.
  Result<void> verify_other_snapshot_files() {
    if (snapshot_files_directory_ == nullptr) return {};
    TRY_ASSIGN(names, snapshot_files_directory_->list());
    for (const std::string& name : names) {
      const std::string path = kSnapshotFilesDirectoryName + ("/" + name);
      const auto number = parse_group_name(name);
      if (!number) {
        account_unread_file(accounting_, *snapshot_files_directory_, name, path, ByteUse::kUnused,
                            kUnknownName);
        continue;
      }
      if (std::ranges::find(groups_, *number) != groups_.end()) continue;
      accounting_.find({.kind = FindingKind::kCorruption,
                        .path = kGroupsDirectoryName + ("/" + name),
                        .what = "the directory of a group is missing, but its snapshot files exist",
                        .meaning = "its records are not here: restore the directory from a copy"});
      TRY_ASSIGN(snapshot_files, snapshot_files_directory_->open_directory(name));
      TRY(verify_snapshot_files(accounting_, snapshot_files.get(), path,
                                {.group = *number, .incarnation = {}, .incarnation_known = false},
                                std::nullopt));
    }
    return {};
  }

  Result<void> verify_group(GroupId number) {
    const std::string name = fmt::format("{}", number.value());
    VerifiedGroup group{.group = number, .incarnation = {}, .incarnation_known = false};
    if (identity_) {
      group.incarnation = group_incarnation(identity_->cluster, number);
      group.incarnation_known = true;
      group.node = identity_->incarnation;
    }
    TRY_ASSIGN(directory, groups_directory_->open_directory(name));
    TRY_ASSIGN(
        log, verify_group_log(accounting_, *directory, kGroupsDirectoryName + ("/" + name), group));
    std::unique_ptr<Directory> snapshot_files;
    if (snapshot_files_directory_ != nullptr) {
      TRY_ASSIGN(found, enter(*snapshot_files_directory_, name));
      snapshot_files = std::move(found);
    }
    return verify_snapshot_files(accounting_, snapshot_files.get(),
                                 kSnapshotFilesDirectoryName + ("/" + name), group, log);
  }

  Result<void> verify_state() {
    TRY_ASSIGN(state, enter(root_, kStateDirectoryName));
    if (state == nullptr) return {};
    const Result<void> checked =
        options_.check_database ? options_.check_database(*state)
                                : fail(Errc::kUnsupported, "the state database is not checked");
    if (!checked) {
      const bool corrupt = checked.error().code() == Errc::kCorrupt;
      accounting_.find({.kind = corrupt ? FindingKind::kCorruption : FindingKind::kUnchecked,
                        .path = kStateDirectoryName,
                        .what = checked.error().message(),
                        .meaning = "it contains no records: if corrupt, it is dropped at the next "
                                   "start and rebuilt from snapshot files and logs"});
    }
    TRY_ASSIGN(names, state->list());
    for (const std::string& name : names) {
      const bool note = std::ranges::find(kDatabaseNotes, name) != kDatabaseNotes.end();
      account_unread_file(accounting_, *state, name, kStateDirectoryName + ("/" + name),
                          note ? ByteUse::kUnused : ByteUse::kDatabase, "");
    }
    return {};
  }

  void list_other(const std::string& name) {
    constexpr std::array<std::string_view, 5> kWalked = {kIdentityFileName, kHardStateFileName,
                                                         kStateDirectoryName, kGroupsDirectoryName,
                                                         kSnapshotFilesDirectoryName};
    if (std::ranges::find(kWalked, name) != kWalked.end()) return;
    if (name == kBootstrapFileName || name == kIdentityTemporaryName ||
        name == kHardStateTemporaryName) {
      list_orphan(accounting_, root_, name, name);
    } else {
      constexpr std::array<std::string_view, 9> kNotPartOfLog = {
          kLockFileName,   kReserveFileName,  kStartsFileName,
          kStartsCopyName, kReplicasFileName, kReplicasCopyName,
          kTokenFileName,  kTokenCopyName,    kAddressesFileName};
      const bool known = std::ranges::find(kNotPartOfLog, name) != kNotPartOfLog.end();
      account_unread_file(accounting_, root_, name, name, ByteUse::kUnused,
                          known ? "" : kUnknownName);
    }
  }

  Directory& root_;
  const VerifierOptions& options_;
  ByteAccounting accounting_;
  std::vector<std::string> names_;
  std::optional<NodeIdentity> identity_;
  std::unique_ptr<Directory> groups_directory_;
  std::unique_ptr<Directory> snapshot_files_directory_;
  // In ascending order.
  std::vector<GroupId> groups_;
};

}  // namespace

Result<VerifyTotals> verify_data_directory(Directory& root, const VerifierOptions& options,
                                           VerifyVisitor& visitor) {
  return DirectoryVerifier(root, options, visitor).run();
}

}  // namespace lignum::storage
