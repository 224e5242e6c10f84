#include "storage/node/identity_file.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <span>
#include <string>

#include <fmt/format.h>
#include <string_view>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"
#include "storage/io/file.h"

namespace lignum::storage {

namespace {

// "LGID" in the file.
constexpr std::uint32_t kIdentityMagic = 0x4449474C;
// Lower numbers belong to builds from before version 1.0. Later layouts keep this field, the
// feature level, its version and the CRC in place, so that every build can explain a refusal.
constexpr std::uint32_t kIdentityLayout = 16;
constexpr std::size_t kClusterAt = 8;
constexpr std::size_t kFeatureLevelAt = 28;
constexpr std::size_t kMemberCountAt = 40;
constexpr std::size_t kMembersAt = 48;
constexpr std::size_t kMemberBytes = 16;
constexpr std::size_t kVersionTextAt = 2048;
constexpr std::size_t kVersionTextBytes = 32;
constexpr std::size_t kIdentityCrcAt = kBlockBytes - sizeof(std::uint32_t);

void encode(const NodeIdentity& identity, std::span<std::byte> block) {
  store_le<std::uint32_t>(block, 0, kIdentityMagic);
  store_le<std::uint32_t>(block, 4, kIdentityLayout);
  store_le<std::uint32_t>(block, kFeatureLevelAt, identity.feature_level.value());
  const std::string_view version = first_version_with(identity.feature_level);
  CHECK(version.size() < kVersionTextBytes);
  std::ranges::copy(std::as_bytes(std::span(version)), block.subspan(kVersionTextAt).begin());
  std::ranges::copy(identity.cluster.bytes, block.subspan(kClusterAt).begin());
  store_le<std::uint32_t>(block, 24, identity.node.value());
  store_le<std::uint64_t>(block, 32, identity.incarnation.value());
  CHECK(identity.members.size() <= kIdentityMembersMax);
  store_le<std::uint32_t>(block, kMemberCountAt,
                          static_cast<std::uint32_t>(identity.members.size()));
  std::size_t at = kMembersAt;
  for (const ReplicaId& member : identity.members) {
    store_le<std::uint32_t>(block, at, member.node.value());
    store_le<std::uint64_t>(block, at + 8, member.incarnation.value());
    at += kMemberBytes;
  }
  store_le<std::uint32_t>(block, kIdentityCrcAt, crc32c(block.first(kIdentityCrcAt)));
}

bool is_intact_identity(Bytes block) {
  return load_le<std::uint32_t>(block, 0) == kIdentityMagic &&
         load_le<std::uint32_t>(block, kIdentityCrcAt) == crc32c(block.first(kIdentityCrcAt));
}

// Fails if `block` is an intact copy that this build must not interpret.
Result<void> check_supported(Bytes block, const std::string& directory, FeatureLevel supported) {
  if (!is_intact_identity(block)) return {};
  const auto layout = load_le<std::uint32_t>(block, 4);
  if (layout < kIdentityLayout) {
    return fail(Errc::kUnsupported,
                fmt::format("the data directory {} is from before version 1.0; make a backup with "
                            "the build that wrote it, and restore that with 'logd restore'",
                            directory));
  }
  const FeatureLevel level(load_le<std::uint32_t>(block, kFeatureLevelAt));
  if (level <= supported) {
    if (layout == kIdentityLayout) return {};
    return fail(Errc::kUnsupported, fmt::format("{}/{} has the unknown layout {}; upgrade Lignum",
                                                directory, kIdentityFileName, layout));
  }
  const std::string_view padded(reinterpret_cast<const char*>(block.data()) + kVersionTextAt,
                                kVersionTextBytes);
  return std::unexpected(feature_level_error("the data directory " + directory, level,
                                             padded.substr(0, padded.find('\0')), supported));
}

std::optional<NodeIdentity> decode_identity_block(Bytes block) {
  if (!is_intact_identity(block)) return std::nullopt;
  NodeIdentity identity{
      .cluster = {},
      .node = NodeId(load_le<std::uint32_t>(block, 24)),
      .incarnation = NodeIncarnation(load_le<std::uint64_t>(block, 32)),
      .feature_level = FeatureLevel(load_le<std::uint32_t>(block, kFeatureLevelAt)),
      .members = {}};
  const std::size_t members = load_le<std::uint32_t>(block, kMemberCountAt);
  if (members > kIdentityMembersMax || identity.feature_level < kFirstFeatureLevel)
    return std::nullopt;
  for (std::size_t i = 0; i < members; ++i) {
    const std::size_t at = kMembersAt + (i * kMemberBytes);
    identity.members.push_back(
        {.node = NodeId(load_le<std::uint32_t>(block, at)),
         .incarnation = NodeIncarnation(load_le<std::uint64_t>(block, at + 8))});
  }
  std::ranges::copy(block.subspan(kClusterAt, identity.cluster.bytes.size()),
                    identity.cluster.bytes.begin());
  return identity;
}

Result<void> write_both_copies(Directory& directory, const NodeIdentity& identity) {
  TRY_ASSIGN(leftover, directory.exists(kIdentityTemporaryName));
  if (leftover) {
    TRY(directory.remove(kIdentityTemporaryName));
  }
  AlignedBuffer buffer(kIdentityCopies * kBlockBytes);
  for (std::size_t copy = 0; copy < kIdentityCopies; ++copy) {
    encode(identity, buffer.span().subspan(copy * kBlockBytes, kBlockBytes));
  }
  {
    TRY_ASSIGN(file, directory.open(kIdentityTemporaryName, OpenMode::kCreate));
    TRY(file->write_at(0, buffer.bytes()));
    TRY(file->sync());
  }
  TRY(directory.rename(kIdentityTemporaryName, kIdentityFileName));
  return directory.sync();
}

}  // namespace

std::string ClusterId::text() const {
  constexpr std::array<char, 16> kDigits = {'0', '1', '2', '3', '4', '5', '6', '7',
                                            '8', '9', 'a', 'b', 'c', 'd', 'e', 'f'};
  std::string result;
  for (const std::byte byte : bytes) {
    const auto value = std::to_integer<std::size_t>(byte);
    result.push_back(kDigits.at(value / 16));
    result.push_back(kDigits.at(value % 16));
  }
  return result;
}

GroupIncarnation group_incarnation(const ClusterId& cluster, GroupId group) {
  const auto low = load_le<std::uint64_t>(cluster.bytes, 0);
  const auto high = load_le<std::uint64_t>(cluster.bytes, 8);
  // The odd multiplier gives each group of a cluster a different value.
  return GroupIncarnation(low ^ ((high | 1U) * (std::uint64_t{group.value()} + 1)));
}

Result<std::optional<IdentityRead>> read_identity(Directory& directory, FeatureLevel supported) {
  TRY_ASSIGN(present, directory.exists(kIdentityFileName));
  if (!present) {
    return std::nullopt;
  }
  const std::string path = directory.path() + "/" + kIdentityFileName;
  AlignedBuffer buffer(kIdentityCopies * kBlockBytes);
  TRY_ASSIGN(file, directory.open(kIdentityFileName, OpenMode::kRead));
  TRY_ASSIGN(size, file->size());
  TRY_ASSIGN(refused, read_readable_blocks(*file, 0, buffer.span()));
  for (std::size_t copy = 0; copy < kIdentityCopies; ++copy) {
    TRY(check_supported(buffer.bytes().subspan(copy * kBlockBytes, kBlockBytes), directory.path(),
                        supported));
  }
  const auto first = decode_identity_block(buffer.bytes().first(kBlockBytes));
  const auto second = decode_identity_block(buffer.bytes().subspan(kBlockBytes, kBlockBytes));
  // The disk may be able to read the block later, so the identity is not lost yet.
  if (!first && !second && !refused.empty()) return std::unexpected(refused.front().error);
  if (!first && !second) {
    return fail(Errc::kCorrupt, path +
                                    ": both copies are corrupt, so this node's identity is lost; "
                                    "move the directory away and join the cluster as a new node");
  }
  if (first && second && *first != *second) {
    return fail(Errc::kCorrupt, path + ": its two copies name different nodes");
  }
  const NodeIdentity& identity = first ? *first : *second;
  return IdentityRead{
      .identity = identity, .good = {first.has_value(), second.has_value()}, .file_bytes = size};
}

Result<std::optional<NodeIdentity>> load_identity(Directory& directory, FeatureLevel supported) {
  TRY_ASSIGN(read, read_identity(directory, supported));
  if (!read) return std::nullopt;
  const bool whole = read->good[0] && read->good[1];
  // Trailing bytes also count as corruption.
  if (!whole || read->file_bytes != kIdentityCopies * kBlockBytes) {
    // One copy is enough to start with. If the disk is full, the next start repairs the file.
    const auto healed = write_both_copies(directory, read->identity);
    if (!healed && healed.error().code() != Errc::kNoSpace) return std::unexpected(healed.error());
  }
  return read->identity;
}

Result<void> store_identity(Directory& directory, const NodeIdentity& identity) {
  TRY_ASSIGN(present, directory.exists(kIdentityFileName));
  if (present) {
    return fail(Errc::kAlreadyExists, directory.path() + ": already has an identity");
  }
  return write_both_copies(directory, identity);
}

Result<void> raise_feature_level(Directory& directory, FeatureLevel level) {
  TRY_ASSIGN(read, read_identity(directory, level));
  if (!read) return fail(Errc::kNotFound, directory.path() + ": the identity is missing");
  // Written even if it has the level: an earlier attempt may have failed before its last sync.
  read->identity.feature_level = level;
  return write_both_copies(directory, read->identity);
}

}  // namespace lignum::storage
