#pragma once

// The names of the files and directories in a node's data directory.
// server/group/host/data_directory.h describes how the directory is created.

namespace lignum::storage {

// Locked (flock) by the process that serves the directory.
inline constexpr const char* kLockFileName = "LOCK";
// Preallocated space that is released when the disk is full.
inline constexpr const char* kReserveFileName = "reserve";
// Markers that exist only while the directory is being created, while the node is joining a
// cluster, and while a backup is being restored.
inline constexpr const char* kBootstrapFileName = "bootstrap";
inline constexpr const char* kJoiningFileName = "joining";
inline constexpr const char* kRestoringFileName = "restoring";
// How often the node has started, and a second copy of that number.
inline constexpr const char* kStartsFileName = "starts";
inline constexpr const char* kStartsCopyName = "starts.copy";
// The secret by which the nodes of the cluster authenticate each other, and a copy with a checksum.
inline constexpr const char* kTokenFileName = "token";
inline constexpr const char* kTokenCopyName = "token.copy";
// The list of the Raft groups on this node, and a second copy of it.
inline constexpr const char* kReplicasFileName = "replicas";
inline constexpr const char* kReplicasCopyName = "replicas.copy";
// The addresses of the other nodes.
inline constexpr const char* kAddressesFileName = "addresses";
// The LevelDB database with the saved state of all groups.
inline constexpr const char* kStateDirectoryName = "state";
// Has a subdirectory with the log of each group.
inline constexpr const char* kGroupsDirectoryName = "groups";
// Has a subdirectory with the snapshot files of each group.
inline constexpr const char* kSnapshotFilesDirectoryName = "snapshots";
// In such a subdirectory: how far the background verification of the group's log has come.
inline constexpr const char* kScrubPositionFileName = "scrub-position";

}  // namespace lignum::storage
