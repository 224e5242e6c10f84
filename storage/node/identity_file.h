#pragma once

// The identity of a data directory: its cluster, node and incarnation. The incarnation is an ID
// that distinguishes the directory from an earlier one of the same node, whose votes and records
// are gone. The server writes the file when it creates the directory and reads it at every start;
// later only the format version is raised.
//
// The file holds two copies in different 4 KiB blocks, each with its own CRC-32C. It is created by
// a rename, so it is either complete or missing. Called by one thread at a time; keeps no file
// open.

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/file.h"

namespace lignum::storage {

inline constexpr const char* kIdentityFileName = "identity";
// Name of the file while it is being created.
inline constexpr const char* kIdentityTemporaryName = "identity.tmp";
// Version of all formats in the data directory; a change of any format raises it.
// kDataFormatVersionMembers is used instead if the identity names the members of a cluster of
// several nodes. History: versions 1 and 2 did not record which producers a shard had forgotten; in
// 3 and 4 segments did not name their node, and footers, markers and skips did not name their
// group.
inline constexpr std::uint32_t kDataFormatVersion = 5;
inline constexpr std::uint32_t kDataFormatVersionMembers = 6;
// A running node raises its version to this once all nodes understand the newest commands (kinds of
// log entries), because an older build would treat them as corruption. Raise it together with
// net::kCommandVersion. 7: users; 9: consumer groups; 10: shard moves; 11: topic settings;
// 12: --peers; 13: erased records; 14: eviction, alerts, the audit log and single sign-on;
// 15: compaction, adding shards and the consumer protocol of KIP-848.
inline constexpr std::uint32_t kDataFormatVersionCommands = 15;
// A node raises its version to this before it compresses its first segment. 8 was for a format that
// preceded column files.
inline constexpr std::uint32_t kDataFormatVersionCompressed = 13;
// This build reads all versions from kDataFormatVersion to this one.
inline constexpr std::uint32_t kDataFormatVersionNewest =
    std::max({kDataFormatVersionMembers, kDataFormatVersionCommands, kDataFormatVersionCompressed});
// Largest number of members in an identity.
inline constexpr std::size_t kIdentityMembersMax = 64;

// A random 16-byte number, created by the first node of a cluster.
struct ClusterId {
  std::array<std::byte, 16> bytes{};
  // 32 hexadecimal digits.
  [[nodiscard]] std::string text() const;
  friend bool operator==(const ClusterId&, const ClusterId&) = default;
};

struct NodeIdentity {
  ClusterId cluster;
  NodeId node;
  NodeIncarnation incarnation;
  std::uint32_t format_version = kDataFormatVersion;
  // The initial voters of every group, this node included. Empty if this node is the only voter.
  // Membership changes in a group's log override this list.
  std::vector<ReplicaId> members;
  friend bool operator==(const NodeIdentity&, const NodeIdentity&) = default;
};

// Returns the incarnation of a Raft group that was created with the cluster, which distinguishes it
// from other groups with the same number. It is computed from the cluster id and the group number.
[[nodiscard]] GroupIncarnation group_incarnation(const ClusterId& cluster, GroupId group);

inline constexpr std::size_t kIdentityCopies = 2;

// The result of read_identity(). `good` has one element for each copy.
struct IdentityRead {
  NodeIdentity identity;
  std::array<bool, kIdentityCopies> good{};
  std::uint64_t file_bytes = 0;
};
// Reads the identity as load_identity() does, but changes nothing.
[[nodiscard]] Result<std::optional<IdentityRead>> read_identity(Directory& directory);

// Returns nothing if the directory has no identity yet. If one copy is bad or unreadable, the file
// is rewritten from the other.
//
// kCorrupt: both copies are bad. kIo: the disk cannot read one copy, and the other is bad or
// unreadable too. kUnsupported: this build cannot read the format version. The messages say what to
// do.
[[nodiscard]] Result<std::optional<NodeIdentity>> load_identity(Directory& directory);

// Writes the identity durably. The stored format version is raised if the identity's content
// requires that. kAlreadyExists if the directory has an identity; kNoSpace or kIo from the
// directory.
[[nodiscard]] Result<void> store_identity(Directory& directory, const NodeIdentity& identity);

// Raises the format version durably, so that builds which do not know it refuse the directory. Does
// nothing if the version is as high already. If it fails, the identity stays as it was; the errors
// are those of read_identity() and store_identity().
[[nodiscard]] Result<void> raise_data_format_version(Directory& directory,
                                                     std::uint32_t format_version);

}  // namespace lignum::storage
