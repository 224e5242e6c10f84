#include "jepsen/sim/nemesis/node_file_corruption.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include <fmt/format.h>
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "raft/base/buggify.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "server/group/host/data_directory.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"
#include "storage/format/frame_codec.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/node/hard_state_block.h"
#include "storage/node/hard_state_file.h"
#include "storage/node/identity_file.h"

namespace lignum::jepsen {

namespace {

struct FileOnDisk {
  std::string path;
  // Position of the first of the two copies.
  std::uint64_t first = 0;
  std::uint64_t copy = storage::kBlockBytes;
};

bool exists(const SimDisk& disk, const std::string& path) {
  const auto files = disk.files();
  return std::ranges::find(files, path, &SimDisk::FileInfo::path) != files.end();
}

std::string group_path(GroupId group, std::string_view name) {
  return fmt::format("{}/{}/{}", storage::kGroupsDirectoryName, server::group_directory_name(group),
                     name);
}

// The log and snapshot files whose paths have this suffix.
std::vector<std::string> group_files(const SimDisk& disk, std::string_view end) {
  std::vector<std::string> paths;
  for (const SimDisk::FileInfo& file : disk.files()) {
    const bool group = file.path.starts_with(storage::kGroupsDirectoryName) ||
                       file.path.starts_with(storage::kSnapshotFilesDirectoryName);
    if (group && file.path.ends_with(end)) paths.push_back(file.path);
  }
  return paths;
}

std::vector<std::string> snapshot_files_of(const SimDisk& disk) {
  std::vector<std::string> paths = group_files(disk, "");
  std::erase_if(paths, [](const std::string& path) {
    return !path.starts_with(storage::kSnapshotFilesDirectoryName);
  });
  return paths;
}

std::string_view flip_within(SimDisk& disk, const std::string& path, std::uint64_t from,
                             std::uint64_t bytes, Random& random, std::string_view what) {
  const std::uint64_t byte = from + random.below(bytes);
  const std::uint8_t mask = static_cast<std::uint8_t>(1U << random.below(8));
  if (byte >= disk.contents(path).size()) return {};
  disk.flip(path, byte, mask);
  return what;
}

std::string_view corrupt_identity(SimNode& node, Random& random) {
  SimDisk& disk = node.disk();
  const auto read = storage::read_identity(*disk.clone()->root(), kTestFeatureLevel);
  const auto found = read.value_or(std::nullopt);
  if (!found || !found->good[0] || !found->good[1]) return {};
  const std::string path = storage::kIdentityFileName;
  if (random.chance(1, 4)) {
    std::vector<std::byte> bytes = disk.contents(path);
    bytes.resize(bytes.size() + 1 + random.below(storage::kBlockBytes));
    disk.put(path, bytes);
    return "identity file extended";
  }
  const std::uint64_t copy = random.below(storage::kIdentityCopies);
  return flip_within(disk, path, copy * storage::kBlockBytes, storage::kBlockBytes, random,
                     "bit flip in identity file");
}

// One hard state block is also written over another.
std::string_view misdirect_hard_state(SimDisk& disk, std::uint64_t to, std::uint64_t from) {
  std::vector<std::byte> bytes = disk.contents(storage::kHardStateFileName);
  if (std::max(from, to) + storage::kBlockBytes > bytes.size()) return {};
  std::copy_n(bytes.begin() + static_cast<std::ptrdiff_t>(from), storage::kBlockBytes,
              bytes.begin() + static_cast<std::ptrdiff_t>(to));
  disk.put(storage::kHardStateFileName, bytes);
  return "hard state write misdirected";
}

// Both copies of a slot are equal unless a crash has torn them.
bool copies_agree(Bytes bytes, GroupId group) {
  for (std::size_t slot = 0; slot < storage::kHardStateSlots; ++slot) {
    const std::uint64_t first = storage::hard_state_position(group, slot, 0);
    const std::uint64_t second = storage::hard_state_position(group, slot, 1);
    if (second + storage::kBlockBytes > bytes.size()) return false;
    if (!std::ranges::equal(bytes.subspan(first, storage::kBlockBytes),
                            bytes.subspan(second, storage::kBlockBytes))) {
      return false;
    }
  }
  return true;
}

// One copy of the newest state never reached the disk, which still holds an intact older one.
std::string_view lose_hard_state(SimDisk& disk, GroupId group, std::size_t copy) {
  std::vector<std::byte> bytes = disk.contents(storage::kHardStateFileName);
  const auto in_slot = [&](std::size_t slot) {
    return storage::decode_hard_state(
        Bytes(bytes).subspan(storage::hard_state_position(group, slot, 0), storage::kBlockBytes));
  };
  const auto even = in_slot(0);
  const auto odd = in_slot(1);
  if (!even || !odd || !even->state || !odd->state) return {};
  const std::size_t newest = odd->sequence > even->sequence ? 1 : 0;
  storage::HardStateBlock older = newest == 1 ? *even : *odd;
  older.sequence = std::max(even->sequence, odd->sequence) - storage::kHardStateSlots;
  storage::encode_hard_state(
      older, std::span(bytes).subspan(storage::hard_state_position(group, newest, copy),
                                      storage::kBlockBytes));
  disk.put(storage::kHardStateFileName, bytes);
  return "hard state write lost";
}

std::string_view corrupt_hard_state(SimNode& node, Random& random) {
  SimDisk& disk = node.disk();
  const auto copy = disk.clone();
  const auto root = copy->root();
  if (!root->exists(storage::kHardStateFileName).value_or(false)) return {};
  const auto examined = storage::HardStateFile::examine(*root);
  // Only after a power cut; otherwise a write may be in progress.
  const bool at_rest = node.state() == SimNode::State::kDown && disk.operations() == 0;
  if (!at_rest || !examined || !examined->bad.empty()) return {};
  const std::string path = storage::kHardStateFileName;
  if (random.chance(1, 4)) {
    const std::uint64_t header = random.below(storage::kHardStateHeaderCopies);
    return flip_within(disk, path, header * storage::kBlockBytes, storage::kBlockBytes, random,
                       "bit flip in hard state header");
  }
  const GroupId group(static_cast<std::uint32_t>(random.below(node.plan().data_groups + 1)));
  // Otherwise the only good copy left by an earlier fault might be corrupted.
  if (!copies_agree(disk.contents(path), group)) return {};
  if (random.chance(1, 4)) {
    return lose_hard_state(disk, group, random.below(storage::kHardStateSlotCopies));
  }
  const std::uint64_t chosen = random.below(storage::kHardStateSlots);
  const std::uint64_t block =
      storage::hard_state_position(group, chosen, random.below(storage::kHardStateSlotCopies));
  if (random.chance(1, 4)) {
    const GroupId other(static_cast<std::uint32_t>(random.below(node.plan().data_groups + 1)));
    const std::size_t slot = random.below(storage::kHardStateSlots);
    return misdirect_hard_state(disk, block, storage::hard_state_position(other, slot, 0));
  }
  return flip_within(disk, path, block, storage::kBlockBytes, random, "bit flip in hard state");
}

std::string_view corrupt_manifest(SimNode& node, Random& random) {
  SimDisk& disk = node.disk();
  const GroupId group(static_cast<std::uint32_t>(random.below(node.plan().data_groups + 1)));
  const auto copy = disk.clone();
  const auto groups = copy->root()->open_directory(storage::kGroupsDirectoryName);
  if (!groups) return {};
  const auto directory = (*groups)->open_directory(server::group_directory_name(group));
  if (!directory || !(*directory)->exists(storage::kManifestName).value_or(false)) return {};
  const auto read = storage::read_manifest(**directory);
  if (!read || read->good.size() != 2) return {};
  const std::string path = group_path(group, storage::kManifestName);
  // Bytes outside both copies are never read.
  const storage::ManifestRead::Copy& injected = read->good[random.below(2)];
  return flip_within(disk, path, injected.position, injected.bytes, random, "bit flip in manifest");
}

// The header block that identifies a segment, as its frames also do.
std::string_view corrupt_header(SimNode& node, Random& random) {
  const std::vector<std::string> paths = group_files(node.disk(), ".seg");
  if (paths.empty()) return {};
  return flip_within(node.disk(), paths[random.below(paths.size())], 0, storage::kBlockBytes,
                     random, "bit flip in segment header");
}

// A stray file from an editor or a backup tool next to the snapshot files. It must be ignored.
std::string_view leave_stray_file(SimNode& node, Random& random) {
  SimDisk& disk = node.disk();
  const std::vector<std::string> snapshot_files = snapshot_files_of(disk);
  if (snapshot_files.empty()) return {};
  // Change one character.
  std::string path = snapshot_files[random.below(snapshot_files.size())];
  const std::size_t name = path.rfind('/') + 1;
  path[name + random.below(path.size() - name)] = "~!x"[random.below(3)];
  if (exists(disk, path)) return {};
  disk.put(path, disk.contents(storage::kIdentityFileName));
  return "stray file";
}

std::string_view both_copies(SimNode& node, Random& random) {
  SimDisk& disk = node.disk();
  const GroupId group(static_cast<std::uint32_t>(random.below(node.plan().data_groups + 1)));
  const std::vector<FileOnDisk> files = {
      {.path = storage::kIdentityFileName, .first = 0},
      {.path = storage::kHardStateFileName, .first = 0},
      {.path = storage::kHardStateFileName,
       .first = storage::hard_state_position(group, 0, random.below(2))},
      {.path = group_path(group, storage::kManifestName), .first = 0}};
  const FileOnDisk& file = files[random.below(files.size())];
  if (!exists(disk, file.path)) return {};
  const std::uint64_t bytes = disk.contents(file.path).size();
  // For hard state, corrupt the other slot too.
  const std::uint64_t copies = 2 + random.below(2);
  for (std::uint64_t at = file.first; at < std::min(file.first + copies * file.copy, bytes);
       at += file.copy) {
    disk.flip(file.path, at, 1);
  }
  return "bit flip in both copies";
}

// Both kinds of versioned blocks store the version here and end with their checksum.
constexpr std::size_t kVersionAt = 4;
// The layout of the header at the start of a snapshot file.
constexpr std::size_t kSnapshotFileHeaderBytes = 64;
constexpr std::size_t kSnapshotFileCrcAt = 12;

void seal_block(std::vector<std::byte>& bytes, std::size_t block) {
  constexpr std::size_t kCovered = storage::kBlockBytes - sizeof(std::uint32_t);
  store_le<std::uint32_t>(bytes, block + kCovered, crc32c(Bytes(bytes).subspan(block, kCovered)));
}

// Makes one file look as if a newer version had written it, as after a downgrade.
std::string_view another_version(SimNode& node, Random& random) {
  constexpr std::uint32_t kNewer = 1000;
  SimDisk& disk = node.disk();
  std::vector<std::string> paths = snapshot_files_of(disk);
  paths.emplace_back(storage::kIdentityFileName);
  paths.emplace_back(storage::kHardStateFileName);
  const std::string& path = paths[random.below(paths.size())];
  if (!exists(disk, path)) return {};
  std::vector<std::byte> bytes = disk.contents(path);
  if (path.starts_with(storage::kSnapshotFilesDirectoryName)) {
    if (bytes.size() < kSnapshotFileHeaderBytes) return {};
    store_le<std::uint32_t>(bytes, kVersionAt, kNewer);
    store_le<std::uint32_t>(bytes, kSnapshotFileCrcAt, 0);
    const std::uint32_t crc = crc32c(Bytes(bytes).first(kSnapshotFileHeaderBytes));
    store_le<std::uint32_t>(bytes, kSnapshotFileCrcAt, crc);
  } else {
    if (bytes.size() < 2 * storage::kBlockBytes) return {};
    for (const std::size_t block : {std::size_t{0}, storage::kBlockBytes}) {
      store_le<std::uint32_t>(bytes, block + kVersionAt, kNewer);
      seal_block(bytes, block);
    }
  }
  disk.put(path, bytes);
  return "file format version changed";
}

// Truncates or extends the file.
std::string_view move_end_of_snapshot_file(SimNode& node, Random& random) {
  constexpr std::size_t kLastBytes = 24;
  SimDisk& disk = node.disk();
  const auto paths = snapshot_files_of(disk);
  if (paths.empty()) return {};
  const std::string& path = paths[random.below(paths.size())];
  std::vector<std::byte> bytes = disk.contents(path);
  if (bytes.size() < kLastBytes) return {};
  const std::uint64_t by = 1 + random.below(kLastBytes);
  bytes.resize(random.chance(1, 2) ? bytes.size() + by : bytes.size() - by);
  disk.put(path, bytes);
  return "snapshot file resized";
}

// A segment without a header is indistinguishable from one that was never written.
std::string_view replace(SimDisk& disk, const std::string& path, const SimDisk& from,
                         const std::string& other) {
  if (!exists(from, other)) return {};
  const std::vector<std::byte> bytes = from.contents(other);
  const bool headed = bytes.size() >= storage::kBlockBytes &&
                      storage::decode_segment_header(Bytes(bytes).first(storage::kBlockBytes));
  if (path.ends_with(".seg") && !headed) return {};
  disk.put(path, bytes);
  return &disk == &from ? "file replaced from another path" : "file replaced from another node";
}

std::string_view mishap(SimNode& node, const SimNode& other, Random& random) {
  SimDisk& disk = node.disk();
  constexpr std::array<std::string_view, 3> kEnds = {"", ".seg", storage::kManifestName};
  const auto paths = group_files(disk, kEnds.at(random.below(kEnds.size())));
  if (paths.empty()) return {};
  const std::string& path = paths[random.below(paths.size())];
  std::vector<std::byte> bytes = disk.contents(path);
  switch (random.below(4)) {
    case 0:
      disk.erase(path);
      return "file removed";
    case 1:
      // Sometimes less than one block remains.
      bytes.resize(random.below(random.chance(1, 3) ? std::min<std::size_t>(bytes.size(), 4000) + 1
                                                    : bytes.size() + 1));
      disk.put(path, bytes);
      return "file truncated";
    case 2:
      // A file of another group, or another file of the same group.
      return replace(disk, path, disk, paths[random.below(paths.size())]);
    default:
      // Segments identify their node, but another node's manifest would be accepted.
      if (!path.ends_with(".seg")) return {};
      return replace(disk, path, other.disk(), path);
  }
}

}  // namespace

std::string_view corrupt_node_file(SimNode& node, Random& random) {
  if (random.chance(1, 8)) return leave_stray_file(node, random);
  return random.chance(1, 5) ? corrupt_header(node, random) : corrupt_mirrored_file(node, random);
}

std::string_view corrupt_mirrored_file(SimNode& node, Random& random) {
  const WithoutBuggify plain;
  switch (random.below(4)) {
    case 0:
      return corrupt_identity(node, random);
    case 1:
      return corrupt_manifest(node, random);
    default:
      return corrupt_hard_state(node, random);
  }
}

std::string_view corrupt_beyond_tolerance(SimNode& node, const SimNode& other, Random& random) {
  const WithoutBuggify plain;
  switch (random.below(7)) {
    case 0:
      return another_version(node, random);
    case 1:
      return move_end_of_snapshot_file(node, random);
    case 2:
    case 3:
      return both_copies(node, random);
    default:
      return mishap(node, other, random);
  }
}

}  // namespace lignum::jepsen
