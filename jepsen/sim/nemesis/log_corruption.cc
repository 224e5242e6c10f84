#include "jepsen/sim/nemesis/log_corruption.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/host/data_directory.h"
#include "storage/format/byte_order.h"
#include "storage/format/feature_level.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/log/corruption_map.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"
#include "storage/node/identity_file.h"
#include "storage/node/snapshot_file.h"

namespace lignum::jepsen {

namespace {

constexpr CrashModel kNothingUnsynced{.data = Survival::kNone, .names = Survival::kNone};
constexpr int kTries = 8;
constexpr std::size_t kAnyBytes = std::size_t{64} << 20;

// The directory of a group's log, and its parents.
struct LogLocation {
  std::unique_ptr<storage::Directory> root;
  std::unique_ptr<storage::Directory> groups;
  std::unique_ptr<storage::Directory> directory;
  storage::SegmentedLogOptions options;
};

Result<LogLocation> location_of(SimDisk& disk, GroupId group) {
  LogLocation location{.root = disk.root(), .groups = {}, .directory = {}, .options = {}};
  TRY_ASSIGN(identity, storage::load_identity(*location.root, kTestFeatureLevel));
  if (!identity) return fail(Errc::kNotFound, "there is no node yet");
  TRY_ASSIGN(groups, location.root->open_directory(storage::kGroupsDirectoryName));
  location.groups = std::move(groups);
  TRY_ASSIGN(directory, location.groups->open_directory(server::group_directory_name(group)));
  location.directory = std::move(directory);
  location.options = {.group = group,
                      .incarnation = storage::group_incarnation(identity->cluster, group),
                      .node = identity->incarnation,
                      .background = {}};
  return location;
}

std::string log_path(GroupId group, const std::string& name) {
  return fmt::format("{}/{}/{}", storage::kGroupsDirectoryName, server::group_directory_name(group),
                     name);
}

// Nothing depends on these files, so any of them may be corrupted.
void corrupt_search_indexes(SimNode& node, Random& random) {
  for (const SimDisk::FileInfo& file : node.disk().files()) {
    if (!file.path.ends_with(storage::kSearchIndexSuffix) || file.bytes == 0) continue;
    if (random.chance(1, 2)) node.disk().flip(file.path, random.below(file.bytes), 1);
  }
}

// Returns nothing unless the segment is compressed.
std::optional<std::vector<std::byte>> uncompressed_bytes(storage::Directory& directory,
                                                         const std::string& name) {
  const auto file = storage::open_segment(directory, name);
  if (!file || storage::columns_of(**file) == nullptr) return std::nullopt;
  std::vector<std::byte> bytes((*file)->size().value_or(0));
  if (!(*file)->read_at(0, bytes)) return std::nullopt;
  return bytes;
}

}  // namespace

bool disk_faults_injected(const World& world) {
  return world.faults.contains(kCorruptionAtRest) || world.faults.contains(kDiskError) ||
         world.faults.contains(kDiskErrorInRecovery);
}

std::vector<CorruptionInjector::Frame> CorruptionInjector::frames_of(
    Bytes bytes, const storage::SegmentRecord& record) {
  std::vector<Frame> frames;
  const std::uint64_t end =
      record.sealed ? std::min<std::uint64_t>(record.frames_end, bytes.size()) : bytes.size();
  for (std::uint64_t at = storage::kFramesStart; at + storage::kEnvelopeBytes <= end;) {
    const auto frame = load_le<std::uint32_t>(bytes, at) == storage::kFrameMagic
                           ? storage::decode_frame(bytes.subspan(at), record.id, at)
                           : std::nullopt;
    if (!frame || frame->bytes > end - at) {
      at += storage::kFrameAlignment;
      continue;
    }
    Frame found{.begin = at, .end = at + frame->bytes, .flushed = frame->envelope.flushed};
    const auto* const header = std::get_if<EntryHeader>(&frame->body);
    found.intact = header == nullptr ||
                   storage::payload_intact(
                       *header, bytes.subspan(at + frame->payload_at(), header->payload_bytes));
    if (header != nullptr) {
      found.index = found.first = found.last = header->index;
      found.chain = storage::chain_after(*header);
      found.payload = at + frame->payload_at();
      found.payload_bytes = header->payload_bytes;
    } else if (const auto* const skip = std::get_if<storage::Skip>(&frame->body)) {
      found.first = skip->first;
      found.last = skip->last.index;
      found.chain = skip->chain_after;
    }
    frames.push_back(found);
    at += frame->bytes;
  }
  return frames;
}

bool CorruptionInjector::holds(SimNode& node, GroupId group, const CorruptedRange& injected) const {
  // Compression does not sync its rename, so a crash may bring back an intact file in place of the
  // corrupt one that the node reads.
  return holds(*node.disk().crash(1, kNothingUnsynced), group, injected) &&
         holds(*node.disk().clone(), group, injected);
}

bool CorruptionInjector::holds(SimDisk& disk, GroupId group, const CorruptedRange& injected) const {
  const WithoutBuggify plain;
  const auto location = location_of(disk, group);
  if (!location) return false;
  const auto corruption_map =
      storage::CorruptionMap::make(*location->directory, location->options, {});
  if (!corruption_map) return false;
  storage::LogPosition at{.id = {.term = {}, .index = Index(injected.first.value() - 1)},
                          .chain = {}};
  while (at.id.index < injected.last) {
    const auto items = corruption_map->read_retained(at.id.index, injected.last, kAnyBytes);
    if (!items || items->empty()) return false;
    for (const storage::RetainedItem& item : *items) {
      // A hole in the other log can replace a hole here, but not an entry.
      if (item.skip_to && item.skip_to->id.index >= injected.entry) return false;
      at = item.skip_to ? *item.skip_to
                        : storage::LogPosition{.id = item.entry.header.id(),
                                               .chain = storage::chain_after(item.entry.header)};
    }
  }
  return at.chain == injected.chain;
}

Index CorruptionInjector::snapshot_index(SimNode& node, GroupId group) {
  const auto snapshot_file = node.disk().crash(1, kNothingUnsynced);
  const auto root = snapshot_file->root();
  const auto snapshot_files = root->open_directory(storage::kSnapshotFilesDirectoryName);
  if (!snapshot_files) return {};
  const auto directory = (*snapshot_files)->open_directory(server::group_directory_name(group));
  if (!directory) return {};
  const auto names = storage::list_snapshot_files(**directory);
  if (!names || names->empty()) return {};
  const auto info = storage::read_snapshot_file_info(**directory, names->front());
  return info ? info->applied.index : Index();
}

bool CorruptionInjector::may_corrupt(const Target& target, const Frame& frame) const {
  if (reach_.unproven || target.record.sealed) return true;
  const bool snapshot_index = frame.index && *frame.index <= target.proven;
  // If the last entry is lost, only a leader can report where the log ended. corrupt_log_end()
  // checks that one can be elected.
  bool end_stays = target.last || reach_.beyond;
  std::uint64_t proven_bytes = 0;
  for (const Frame& later : target.frames) {
    if (later.begin < target.end) continue;
    proven_bytes = std::max(proven_bytes, later.flushed);
    end_stays = end_stays || later.index.has_value();
  }
  std::uint64_t torn_proves = 0;
  for (const Frame& later : target.torn) {
    if (later.begin >= target.end) torn_proves = std::max(torn_proves, later.flushed);
  }
  return frame.begin < proven_bytes || ((snapshot_index || frame.begin < torn_proves) && end_stays);
}

std::optional<CorruptionInjector::CorruptedRange> CorruptionInjector::injected(
    const Target& target) const {
  // It may be the only proof of an entry that was corrupted earlier.
  const auto covers = [&target](const Frame& torn) {
    return torn.end > target.begin && torn.begin < target.end;
  };
  if (std::ranges::any_of(target.torn, covers)) return std::nullopt;
  std::optional<CorruptedRange> injected;
  for (const Frame& frame : target.frames) {
    if (frame.end <= target.begin || frame.begin >= target.end) continue;
    if (target.last && !frame.index) continue;
    if (!may_corrupt(target, frame)) return std::nullopt;
    if (!frame.first) continue;
    if (!injected)
      injected = CorruptedRange{.first = *frame.first, .last = {}, .entry = {}, .chain = {}};
    if (injected->entry == Index()) injected->entry = frame.index.value_or(Index());
    injected->last = frame.last;
    injected->chain = frame.chain;
  }
  return injected && injected->entry > Index() ? injected : std::nullopt;
}

bool CorruptionInjector::allowed(SimNode& node, const Target& target) const {
  const auto entries = injected(target);
  return entries && (reach_.beyond || others_hold(node, target.group, *entries));
}

bool CorruptionInjector::others_hold(SimNode& node, GroupId group,
                                     const CorruptedRange& injected) const {
  std::size_t copies = 0;
  for (SimNode* other : nodes_) {
    if (other != &node && holds(*other, group, injected)) ++copies;
  }
  return copies >= nodes_.size() / 2 + 1;
}

bool CorruptionInjector::knows_end(SimNode& node, GroupId group) {
  const WithoutBuggify plain;
  const auto snapshot_file = node.disk().crash(1, kNothingUnsynced);
  const auto location = location_of(*snapshot_file, group);
  if (!location) return false;
  const auto corruption_map = storage::CorruptionMap::make(
      *location->directory, location->options,
      {.index = node.proven(group), .source = "a checkpoint", .position = std::nullopt});
  return corruption_map &&
         std::ranges::none_of(corruption_map->segments(), &storage::ScannedSegment::open_ended);
}

bool CorruptionInjector::others_elect(const SimNode& node, GroupId group) const {
  const auto electors = std::ranges::count_if(
      nodes_, [&](SimNode* other) { return other != &node && knows_end(*other, group); });
  return static_cast<std::size_t>(electors) >= nodes_.size() / 2 + 1;
}

std::string_view CorruptionInjector::inject(SimNode& node, Random& random) {
  if (loses_snapshot_files(node) && random.chance(1, 5)) return corrupt_other_file(node, random);
  corrupt_search_indexes(node, random);
  for (int tries = 0; tries < kTries; ++tries) {
    const GroupId group(static_cast<std::uint32_t>(random.below(node.plan().data_groups + 1)));
    auto target = draw_target(node, group, random);
    if (!target) continue;
    const std::uint64_t kind = random.below(8);
    const std::string_view done = target->compressed ? corrupt_compressed(node, *target, random)
                                  : kind < 2         ? corrupt_segment(node, *target, random)
                                  : kind < 5         ? corrupt_bit(node, *target, random)
                                                     : corrupt_blocks(node, *target, random);
    if (!done.empty()) return done;
  }
  return {};
}

std::string_view CorruptionInjector::corrupt_log_end(SimNode& node, Random& random) const {
  for (int tries = 0; tries < kTries; ++tries) {
    const GroupId group(static_cast<std::uint32_t>(random.below(node.plan().data_groups + 1)));
    auto target = draw_target(node, group, random);
    if (!target || target->record.sealed || loses_snapshot_files(node)) continue;
    const Index proven = node.proven(group);
    target->proven = proven;
    const auto entry = [](const Frame& frame) { return frame.index.has_value(); };
    const auto last = std::ranges::find_if(target->frames.rbegin(), target->frames.rend(), entry);
    if (last == target->frames.rend() || last->index.value_or(Index()) > proven) continue;
    target->last = true;
    target->begin = last->begin + (random.chance(1, 2) ? 0 : random.below(last->end - last->begin));
    target->end = target->bytes.size();
    // Only a leader can report where the log ended.
    if (!others_elect(node, group) || !allowed(node, *target)) continue;
    std::fill(target->bytes.begin() + static_cast<std::ptrdiff_t>(target->begin),
              target->bytes.end(), std::byte{0});
    node.disk().put(target->path, target->bytes);
    return "log tail zeroed";
  }
  return {};
}

std::optional<std::uint64_t> CorruptionInjector::target_before_torn(Target& target) {
  const auto entry = [](const Frame& frame) { return frame.index.has_value(); };
  const auto last = std::ranges::find_if(target.frames.rbegin(), target.frames.rend(), entry);
  if (last == target.frames.rend()) return std::nullopt;
  const auto torn = std::ranges::find_if(target.torn, [&last](const Frame& frame) {
    return frame.begin >= last->end && frame.flushed > last->begin;
  });
  // An intact frame after it would reveal what is missing.
  if (torn == target.torn.end() || target.frames.back().begin > torn->begin) return std::nullopt;
  target.last = true;
  target.begin = last->begin;
  target.end = torn->begin;
  return last->payload + last->payload_bytes;
}

bool CorruptionInjector::tear_last(SimNode& node, Target& target, Random& random) const {
  std::vector<Frame>& frames = target.frames;
  while (!frames.empty() && !frames.back().index) frames.pop_back();
  if (frames.size() < 2 || frames.back().payload_bytes == 0) return false;
  Frame torn = frames.back();
  const Frame& before = frames[frames.size() - 2];
  if (!before.first || !before.index) return false;
  const CorruptedRange both{
      .first = *before.first, .last = torn.last, .entry = *before.index, .chain = torn.chain};
  if (!reach_.beyond && !others_hold(node, target.group, both)) return false;
  target.bytes[torn.payload + random.below(torn.payload_bytes)] ^= std::byte{1};
  std::fill(target.bytes.begin() + static_cast<std::ptrdiff_t>(torn.end), target.bytes.end(),
            std::byte{0});
  torn.intact = false;
  frames.pop_back();
  target.torn.push_back(torn);
  return true;
}

std::string_view CorruptionInjector::corrupt_before_torn(SimNode& node, Random& random) const {
  if (!reach_.beyond && loses_snapshot_files(node)) return {};
  const std::uint64_t groups = std::uint64_t{node.plan().data_groups} + 1;
  const std::uint64_t first = random.below(groups);
  for (std::uint64_t i = 0; i < groups; ++i) {
    const GroupId group(static_cast<std::uint32_t>((first + i) % groups));
    auto target = draw_target(node, group, random, Part::kActive);
    if (!target) continue;
    auto entry_end = target_before_torn(*target);
    if (!entry_end && tear_last(node, *target, random)) entry_end = target_before_torn(*target);
    if (!entry_end || !allowed(node, *target)) continue;
    if (!reach_.beyond && !others_elect(node, group)) continue;
    const auto at = [&target](std::uint64_t byte) {
      return target->bytes.begin() + static_cast<std::ptrdiff_t>(byte);
    };
    *at(target->begin + random.below(*entry_end - target->begin)) ^= std::byte{1};
    std::fill(at(*entry_end), at(target->end), std::byte{0});
    node.disk().put(target->path, target->bytes);
    return "bit flip in entry before torn write";
  }
  return {};
}

// Both are stored twice; bytes outside both checksums are never read.
std::string_view CorruptionInjector::corrupt_other_file(SimNode& node, Random& random) const {
  std::vector<std::string> paths;
  for (const SimDisk::FileInfo& file : node.disk().files()) {
    const bool snapshot_file = file.path.starts_with(storage::kSnapshotFilesDirectoryName);
    const bool manifest = reach_.beyond && file.path.ends_with(storage::kManifestName);
    if (snapshot_file || manifest) paths.push_back(file.path);
  }
  if (paths.empty()) return {};
  const std::string& path = paths[random.below(paths.size())];
  const std::size_t bytes = node.disk().contents(path).size();
  if (bytes == 0) return {};
  const std::uint64_t at = random.below(bytes);
  node.disk().flip(path, at, static_cast<std::uint8_t>(1U << random.below(8)));
  if (path.starts_with(storage::kSnapshotFilesDirectoryName)) node.note_snapshot_files_corrupted();
  return path.ends_with(storage::kManifestName) ? "bit flip in manifest"
                                                : "bit flip in snapshot file";
}

std::optional<CorruptionInjector::Target> CorruptionInjector::draw_target(SimNode& node,
                                                                          GroupId group,
                                                                          Random& random,
                                                                          Part part) const {
  // Read from a copy, so that the disk's injected faults are not consumed.
  const auto copy = node.disk().clone();
  const auto location = location_of(*copy, group);
  if (!location) return std::nullopt;
  const auto read = storage::read_manifest(*location->directory);
  if (!read) return std::nullopt;
  const auto& segments = read->manifest.segments;
  Target target{
      .group = group,
      .path = {},
      .record = part == Part::kActive ? segments.back() : segments[random.below(segments.size())]};
  const std::string name = storage::segment_file_name(target.record.id);
  if (!location->directory->exists(name).value_or(false)) return std::nullopt;
  target.path = log_path(group, name);
  const auto decompressed = uncompressed_bytes(*location->directory, name);
  target.compressed = decompressed.has_value();
  target.bytes = decompressed.value_or(node.disk().contents(target.path));
  for (const Frame& frame : frames_of(target.bytes, target.record)) {
    (frame.intact ? target.frames : target.torn).push_back(frame);
  }
  if (reach_.beyond || !loses_snapshot_files(node)) target.proven = snapshot_index(node, group);
  if (target.frames.empty()) return std::nullopt;
  return target;
}

std::string_view CorruptionInjector::corrupt_segment(SimNode& node, Target& target,
                                                     Random& random) const {
  if (!target.record.sealed) return {};
  if (random.chance(1, 2)) {
    const std::uint64_t byte = target.record.footer_at + random.below(target.record.footer_bytes);
    if (byte >= target.bytes.size()) return {};
    node.disk().flip(target.path, byte, static_cast<std::uint8_t>(1U << random.below(8)));
    return "bit flip in segment footer";
  }
  target.begin = storage::kFramesStart;
  target.end = target.record.frames_end;
  if (!allowed(node, target)) return {};
  node.disk().erase(target.path);
  return "segment lost";
}

// One flipped bit in the file destroys an entire block of batches.
std::string_view CorruptionInjector::corrupt_compressed(SimNode& node, Target& target,
                                                        Random& random) const {
  const std::uint64_t byte = random.below(node.disk().contents(target.path).size());
  const auto copy = node.disk().clone();
  copy->flip(target.path, byte, 1);
  const auto location = location_of(*copy, target.group);
  if (!location) return {};
  target.begin = storage::kFramesStart;
  target.end = target.record.frames_end;
  const auto after =
      uncompressed_bytes(*location->directory, storage::segment_file_name(target.record.id));
  if (after != target.bytes && !allowed(node, target)) return {};
  node.disk().flip(target.path, byte, 1);
  return "bit flip in compressed segment";
}

std::string_view CorruptionInjector::corrupt_bit(SimNode& node, Target& target,
                                                 Random& random) const {
  const Frame& victim = target.frames[random.below(target.frames.size())];
  if (!victim.index) return {};
  target.begin = victim.begin + random.below(victim.end - victim.begin);
  target.end = target.begin + 1;
  if (!allowed(node, target)) return {};
  node.disk().flip(target.path, target.begin, static_cast<std::uint8_t>(1U << random.below(8)));
  return "bit flip in log entry";
}

std::string_view CorruptionInjector::corrupt_blocks(SimNode& node, Target& target,
                                                    Random& random) const {
  const Frame& victim = target.frames[random.below(target.frames.size())];
  const std::uint64_t unit = random.chance(1, 2) ? kSectorBytes : storage::kBlockBytes;
  std::vector<std::byte>& bytes = target.bytes;
  target.begin = std::max<std::uint64_t>(victim.begin / unit * unit, storage::kFramesStart);
  target.end = target.begin + unit;
  if (target.end > bytes.size() || !allowed(node, target)) return {};
  const auto at = [&bytes](std::uint64_t byte) {
    return bytes.begin() + static_cast<std::ptrdiff_t>(byte);
  };
  const bool lost = random.chance(1, 3);
  if (lost) {
    std::fill(at(target.begin), at(target.end), std::byte{0});
  } else {
    // A misdirected write: this data went elsewhere, or other data landed here.
    const std::uint64_t from = random.below(bytes.size() / unit) * unit;
    const std::vector<std::byte> other(at(from), at(from + unit));
    std::ranges::copy(other, at(target.begin));
  }
  node.disk().put(target.path, bytes);
  return lost ? "write lost" : "write misdirected";
}

bool CorruptionInjector::healed(std::string& where) const {
  const WithoutBuggify plain;
  for (SimNode* node : nodes_) {
    for (std::uint32_t number = 0; number <= node->plan().data_groups; ++number) {
      const auto copy = node->disk().clone();
      const auto location = location_of(*copy, GroupId(number));
      const auto corruption_map =
          location ? storage::CorruptionMap::make(*location->directory, location->options, {})
                   : std::unexpected(location.error());
      if (corruption_map && corruption_map->intact()) continue;
      where = fmt::format("node {}, group {}: its log is still corrupt: {}", node->number(), number,
                          corruption_map ? "" : corruption_map.error().describe());
      for (std::size_t i = 0; corruption_map && i < corruption_map->segments().size(); ++i) {
        where += corruption_map->segments()[i].error;
      }
      return false;
    }
  }
  return true;
}

}  // namespace lignum::jepsen
