#include "server/group/host/data_directory.h"

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/node/hard_state_file.h"
#include "storage/node/identity_file.h"
#include "storage/node/replica_list.h"
#include "storage/text/encoding.h"

namespace lignum::server {

namespace {

// Removes the files of an attempt that never completed.
Result<void> clear_files(storage::Directory& directory) {
  TRY_ASSIGN(names, directory.list());
  for (const std::string& name : names) TRY(directory.remove(name));
  return directory.sync();
}

// An interrupted attempt may have been configured with more groups.
Result<void> remove_groups_above(storage::Directory& groups, std::uint32_t last) {
  TRY_ASSIGN(names, groups.list());
  for (const std::string& name : names) {
    if (group_of_directory(name).value_or(kMetaGroup).value() <= last) continue;
    TRY_ASSIGN(directory, groups.open_directory(name));
    TRY(clear_files(*directory));
    TRY(groups.remove(name));
  }
  return {};
}

Result<void> create_layout(storage::Directory& root, const BootstrapOptions& options,
                           const MakeLog& make_log) {
  TRY_ASSIGN(exists, root.exists(storage::kHardStateFileName));
  if (exists) TRY(root.remove(storage::kHardStateFileName));
  TRY_ASSIGN(hard_state, storage::HardStateFile::create(root));
  TRY(hard_state->make_space(GroupId(options.groups)));
  TRY_ASSIGN(groups, root.open_directory(kGroupsDirectoryName));
  TRY(remove_groups_above(*groups, options.groups));
  for (std::uint32_t number = 0; number <= options.groups; ++number) {
    const GroupId group(number);
    TRY_ASSIGN(directory, groups->open_directory(group_directory_name(group)));
    TRY(clear_files(*directory));
    TRY(make_log(*directory, {.group = group,
                              .incarnation = group_incarnation(options.cluster, group),
                              .node = options.incarnation}));
  }
  TRY(groups->sync());
  TRY(root.sync());
  return storage::store_identity(root, {.cluster = options.cluster,
                                        .node = options.node,
                                        .incarnation = options.incarnation,
                                        .feature_level = options.feature_level,
                                        .members = options.members});
}

Result<void> make_directory(storage::Directory& root, const BootstrapOptions& options,
                            const MakeLog& make_log) {
  TRY_ASSIGN(started, root.exists(kBootstrapFileName));
  if (!started) {
    TRY(check_identity_not_lost(root));
    TRY_ASSIGN(marker, root.open(kBootstrapFileName, storage::OpenMode::kCreate));
    TRY(marker->sync());
    TRY(root.sync());
  }
  return create_layout(root, options, make_log);
}

// Returns the groups that have a directory, in ascending order.
Result<std::vector<GroupId>> list_groups(storage::Directory& root) {
  TRY_ASSIGN(exists, root.exists(kGroupsDirectoryName));
  if (!exists) {
    return fail(Errc::kCorrupt,
                fmt::format("{}: the directory '{}' is missing; nothing was changed", root.path(),
                            kGroupsDirectoryName));
  }
  TRY_ASSIGN(directory, root.open_directory(kGroupsDirectoryName));
  TRY_ASSIGN(names, directory->list());
  std::vector<GroupId> groups;
  for (const std::string& name : names) {
    if (const auto group = group_of_directory(name)) groups.push_back(*group);
  }
  std::ranges::sort(groups);
  return groups;
}

Result<std::vector<storage::LocalReplica>> list_replicas(storage::Directory& root,
                                                         const storage::NodeIdentity& identity) {
  TRY_ASSIGN(groups, list_groups(root));
  TRY_ASSIGN(listed, storage::load_replica_list(root));
  std::vector<storage::LocalReplica> replicas;
  if (listed) {
    replicas = *std::move(listed);
  } else {
    // Without a list, the groups are those that the directory was created with: 0 to the last one.
    const std::uint32_t last = groups.empty() ? 0 : groups.back().value();
    for (std::uint32_t number = 0; number <= last; ++number) {
      replicas.push_back(first_replica(identity, GroupId(number)));
    }
  }
  for (const storage::LocalReplica& replica : replicas) {
    if (std::ranges::binary_search(groups, replica.group)) continue;
    return fail(Errc::kCorrupt,
                fmt::format("{}/{}: the directory of group {} is missing; nothing was changed",
                            root.path(), kGroupsDirectoryName, replica.group.value()));
  }
  return replicas;
}

}  // namespace

Result<void> check_identity_not_lost(const storage::Directory& root) {
  TRY_ASSIGN(started, root.exists(kBootstrapFileName));
  if (started) return {};
  for (const std::string_view name :
       {std::string_view(storage::kHardStateFileName), std::string_view(kGroupsDirectoryName),
        std::string_view(kSnapshotFilesDirectoryName)}) {
    TRY_ASSIGN(exists, root.exists(name));
    if (!exists) continue;
    return fail(Errc::kCorrupt,
                fmt::format("{}: '{}' exists but the file '{}' is missing, so this data "
                            "directory has lost its identity. Nothing was changed; restore the "
                            "file from a copy, or choose another directory",
                            root.path(), name, storage::kIdentityFileName));
  }
  return {};
}

Result<void> check_not_restoring(const storage::Directory& root) {
  TRY_ASSIGN(restoring, root.exists(storage::kRestoringFileName));
  if (!restoring) return {};
  return fail(Errc::kCorrupt, fmt::format("{}: a restore was interrupted, so records are missing. "
                                          "Run the same 'logd restore' again to start over",
                                          root.path()));
}

Result<OpenDirectory> open_data_directory(storage::Directory& root, const BootstrapOptions& options,
                                          const MakeLog& make_log, FeatureLevel supported) {
  TRY(check_not_restoring(root));
  OpenDirectory opened;
  TRY_ASSIGN(identity, storage::load_identity(root, supported));
  if (!identity) {
    TRY(make_directory(root, options, make_log));
    TRY_ASSIGN(made, storage::load_identity(root, supported));
    identity = made;
    opened.made = true;
  }
  CHECK(identity.has_value());
  opened.identity = *identity;
  TRY_ASSIGN(bootstrap, root.exists(kBootstrapFileName));
  if (bootstrap) {
    TRY(root.remove(kBootstrapFileName));
    TRY(root.sync());
  }
  auto hard_state = storage::HardStateFile::open(root);
  if (!hard_state) {
    const Error& error = hard_state.error();
    return fail(
        error.code() == Errc::kNotFound ? Errc::kCorrupt : error.code(),
        fmt::format(
            "cannot load this node's Raft terms and votes, so none of its groups may serve: {}",
            error.message()));
  }
  opened.hard_state = std::move(*hard_state);
  TRY_ASSIGN(replicas, list_replicas(root, opened.identity));
  opened.replicas = std::move(replicas);
  return opened;
}

storage::LocalReplica first_replica(const storage::NodeIdentity& identity, GroupId group) {
  storage::LocalReplica replica{
      .group = group, .incarnation = identity.incarnation, .first_members = identity.members};
  if (replica.first_members.empty()) {
    replica.first_members = {{.node = identity.node, .incarnation = identity.incarnation}};
  }
  std::ranges::sort(replica.first_members);
  return replica;
}

std::string group_directory_name(GroupId group) { return fmt::format("{}", group.value()); }

std::optional<GroupId> group_of_directory(std::string_view name) {
  const auto number = parse_integer<std::uint32_t>(name);
  return number ? std::optional(GroupId(*number)) : std::nullopt;
}

}  // namespace lignum::server
