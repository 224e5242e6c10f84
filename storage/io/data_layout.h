#pragma once

// Names of files and directories in a data directory, described in
// server/group/host/data_directory.h.

namespace lignum::storage {

inline constexpr const char* kLockFileName = "LOCK";
inline constexpr const char* kReserveFileName = "reserve";
inline constexpr const char* kBootstrapFileName = "bootstrap";
inline constexpr const char* kJoiningFileName = "joining";
inline constexpr const char* kRestoringFileName = "restoring";
inline constexpr const char* kStartsFileName = "starts";
inline constexpr const char* kStartsCopyName = "starts.copy";
inline constexpr const char* kTokenFileName = "token";
inline constexpr const char* kReplicasFileName = "replicas";
inline constexpr const char* kReplicasCopyName = "replicas.copy";
inline constexpr const char* kAddressesFileName = "addresses";
inline constexpr const char* kStateDirectoryName = "state";
inline constexpr const char* kGroupsDirectoryName = "groups";
inline constexpr const char* kSnapshotFilesDirectoryName = "images";

}  // namespace lignum::storage
