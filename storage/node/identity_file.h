#pragma once

// The identity of a data directory: its cluster, node and incarnation. The incarnation is an ID
// that distinguishes the directory from an earlier one of the same node, whose votes and records
// are gone. The server writes the file when it creates the directory and reads it at every start;
// later only the feature level is raised.
//
// The file holds two copies in different 4 KiB blocks, each with its own CRC-32C. It is created by
// a rename, so it is either complete or missing. Called by one thread at a time; keeps no file
// open.

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"
#include "storage/io/file.h"

namespace lignum::storage {

inline constexpr const char* kIdentityFileName = "identity";
// Name of the file while it is being created.
inline constexpr const char* kIdentityTemporaryName = "identity.tmp";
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
  // Nothing in the directory needs a higher level.
  FeatureLevel feature_level = kFirstFeatureLevel;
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
[[nodiscard]] Result<std::optional<IdentityRead>> read_identity(
    Directory& directory, FeatureLevel supported = kMaxFeatureLevel);

// Returns nothing if the directory has no identity yet. If one copy is bad or unreadable, the file
// is rewritten from the other.
//
// kCorrupt: both copies are bad. kIo: the disk cannot read one copy, and the other is bad or
// unreadable too. kUnsupported: the feature level is above `supported`, or the directory is from
// before version 1.0. The messages say what to do.
[[nodiscard]] Result<std::optional<NodeIdentity>> load_identity(
    Directory& directory, FeatureLevel supported = kMaxFeatureLevel);

// Writes the identity durably. kAlreadyExists if the directory has an identity; kNoSpace or kIo
// from the directory.
[[nodiscard]] Result<void> store_identity(Directory& directory, const NodeIdentity& identity);

// Raises the feature level durably, so that builds which do not support it refuse the directory.
// After a failure the file has the old level or the new one, and the call may be repeated. The
// errors are those of read_identity() and store_identity(), and kUnsupported if the level is higher
// already.
[[nodiscard]] Result<void> raise_feature_level(Directory& directory, FeatureLevel level);

}  // namespace lignum::storage
