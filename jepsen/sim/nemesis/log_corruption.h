#pragma once

// Injects corruption into the logs and snapshot files of simulated nodes, for the simulator's fault
// injector (sim_nemesis.h).
//
// Each Raft group's log consists of segment files, which its manifest lists; the active segment is
// the one that is being appended to. A frame is the on-disk form of an entry or of a sync marker (a
// frame without data). Every frame header records how far the log had been flushed, and so proves
// that the frames up to there were complete. A torn write (or torn tail) is a write at the end of
// the log that a crash interrupted; recovery discards it. Cleaning removes entries whose records
// were deleted. A snapshot file holds a group's state at one index, and a checkpoint holds that
// state in the node's state store (LevelDB in production).

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"

namespace lignum::jepsen {

// The names under which World::faults counts disk faults. The first is the total of all corruption
// at rest.
inline constexpr std::string_view kCorruptionAtRest = "damage at rest";
inline constexpr std::string_view kDiskError = "disk error";
inline constexpr std::string_view kDiskErrorInRecovery = "disk error in recovery";
// True if any of these three faults has occurred, so data on a disk may be unreadable.
[[nodiscard]] bool disk_faults_injected(const World& world);

// Corrupts data that is already on the simulated disks ("at rest"): flipped bits, lost and
// misdirected sector writes, and missing segments.
//
// By default it stays within the cluster's fault tolerance. Before each injection it reads the
// disks of all other nodes, and corrupts a range only if a majority of them have intact copies of
// the same entries. Committed entries therefore always survive, and any loss is a bug. Two more
// cases are excluded (docs/internals/log_format.md): the end of an active segment without proof
// that it was flushed, which is indistinguishable from a torn write; and an entire active segment,
// because only a majority without this node could determine where it ended.
//
// Snapshot files are corrupted on one node only, which can fetch them from any other.
//
// With Reach::beyond any copy may be corrupted, including manifests and snapshot files. Groups may
// then halt (stop serving), permanently if no node has the missing data, but their replies must
// still be correct.
//
// Owned by the SimNemesis. Deterministic.
class CorruptionInjector {
 public:
  // What may be corrupted in addition to the default.
  struct Reach {
    // Corrupt any copy, beyond the cluster's fault tolerance.
    bool beyond = false;
    // Also corrupt the end of an active segment where nothing proves that it was flushed.
    bool unproven = false;
    // Also corrupt the snapshot files of the last node in `nodes`.
    bool snapshot_files = false;
  };
  CorruptionInjector(std::vector<SimNode*> nodes, const Reach& reach)
      : nodes_(std::move(nodes)), reach_(reach) {}

  // Corrupts the disk of `node` once. The node may be up or down. Returns the name of the kind of
  // corruption, or an empty string if no suitable target was found.
  std::string_view inject(SimNode& node, Random& random);
  // Corrupts the last entry of a log, if a checkpoint or snapshot file proves that it was flushed.
  // The node must not lose its state store afterwards. Returns the same as inject().
  std::string_view corrupt_log_end(SimNode& node, Random& random) const;
  // Corrupts the last entry before a torn write. The frame header of the torn write is then the
  // only proof that the entry was flushed. The node must be down. Returns the same as inject().
  std::string_view corrupt_before_torn(SimNode& node, Random& random) const;

  // Returns true if all logs of all nodes are intact on disk. Otherwise `where` names the first
  // corrupt one.
  [[nodiscard]] bool healed(std::string& where) const;

 private:
  // A frame on a disk. It occupies the bytes [begin, end) of its segment, and its header says that
  // the segment was flushed up to the byte `flushed`.
  struct Frame {
    std::uint64_t begin = 0;
    std::uint64_t end = 0;
    std::uint64_t flushed = 0;
    // The Raft index, if the frame holds an entry.
    std::optional<Index> index;
    // The entries that the frame stands for (one entry, or a range that cleaning has removed).
    std::optional<Index> first;
    Index last;
    Hash128 chain;
    // For an entry: the position of its payload.
    std::uint64_t payload = 0;
    std::uint32_t payload_bytes = 0;
    // False if only the checksum of the header is right.
    bool intact = true;
  };
  // A segment, and the byte range to corrupt.
  struct Target {
    GroupId group;
    std::string path;
    storage::SegmentRecord record;
    // The logical bytes of the segment. They differ from the file's if it is compressed.
    std::vector<std::byte> bytes;
    bool compressed = false;
    std::vector<Frame> frames;
    // Frames with only an intact header. They carry no data, but prove what was flushed before
    // them.
    std::vector<Frame> torn{};
    std::uint64_t begin = 0;
    std::uint64_t end = 0;
    // No entry follows the range; sync markers after it are corrupted too.
    bool last = false;
    // Entries up to this one are proven to have been flushed, by data outside the log.
    Index proven{};
  };
  [[nodiscard]] bool loses_snapshot_files(const SimNode& node) const {
    return reach_.beyond || (reach_.snapshot_files && &node == nodes_.back());
  }
  // The entries in the target's range, including cleaned ones.
  struct CorruptedRange {
    Index first;
    Index last;
    // The first entry that was not cleaned.
    Index entry;
    Hash128 chain;
  };
  [[nodiscard]] static std::vector<Frame> frames_of(Bytes bytes,
                                                    const storage::SegmentRecord& record);
  enum class Part : std::uint8_t { kAny, kActive };
  [[nodiscard]] std::optional<Target> draw_target(SimNode& node, GroupId group, Random& random,
                                                  Part part = Part::kAny) const;
  // Selects the last entry, and the sync markers between it and a torn write that proves it.
  // Returns the end of the entry's last checksummed byte, or nullopt if there is no such write.
  [[nodiscard]] static std::optional<std::uint64_t> target_before_torn(Target& target);
  // Turns the last entry into a torn write, if others have it and the entry before it. Returns
  // false if it did nothing.
  [[nodiscard]] bool tear_last(SimNode& node, Target& target, Random& random) const;
  // True if enough other nodes have intact copies of the entries in `injected` to form a majority.
  [[nodiscard]] bool others_hold(SimNode& node, GroupId group,
                                 const CorruptedRange& injected) const;
  std::string_view corrupt_other_file(SimNode& node, Random& random) const;
  std::string_view corrupt_segment(SimNode& node, Target& target, Random& random) const;
  std::string_view corrupt_compressed(SimNode& node, Target& target, Random& random) const;
  std::string_view corrupt_bit(SimNode& node, Target& target, Random& random) const;
  std::string_view corrupt_blocks(SimNode& node, Target& target, Random& random) const;
  // True if the loss of `frame` can be distinguished from a torn write, and the end of the log is
  // known.
  [[nodiscard]] bool may_corrupt(const Target& target, const Frame& frame) const;
  // Returns the affected entries, or nullopt if the corruption would look like a torn tail or could
  // not be repaired.
  [[nodiscard]] std::optional<CorruptedRange> injected(const Target& target) const;
  // True if enough other nodes have the target's entries, and the corruption does not look like a
  // torn tail.
  [[nodiscard]] bool allowed(SimNode& node, const Target& target) const;
  // True if the node itself knows where its log ended.
  [[nodiscard]] static bool knows_end(SimNode& node, GroupId group);
  // True if the other nodes can elect a leader, which can then report where the log of `node`
  // ended.
  [[nodiscard]] bool others_elect(const SimNode& node, GroupId group) const;
  [[nodiscard]] bool holds(SimNode& node, GroupId group, const CorruptedRange& injected) const;
  [[nodiscard]] bool holds(SimDisk& disk, GroupId group, const CorruptedRange& injected) const;
  // The newest entry covered by a snapshot file on the node's disk.
  [[nodiscard]] static Index snapshot_index(SimNode& node, GroupId group);

  const std::vector<SimNode*> nodes_;
  const Reach reach_;
};

}  // namespace lignum::jepsen
