#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"

namespace lignum::jepsen {

// The names under which World::faults counts damage. The first one is the sum of all damage at
// rest.
inline constexpr std::string_view kCorruptionAtRest = "damage at rest";
inline constexpr std::string_view kDiskError = "disk error";
inline constexpr std::string_view kDiskErrorInRecovery = "disk error in recovery";
// True if any of these has occurred, so data on a disk may be unreadable.
[[nodiscard]] bool disk_faults_injected(const World& world);

// Damages the simulated disks at rest: flipped bits, sectors that were never written or have the
// data of others, missing segments.
//
// Normally only within what the cluster promises to survive. Before each strike the disks of all
// other nodes are read, and a place is damaged only if a majority of them have sound copies of the
// same entries. So committed entries are never lost, and any loss is a bug. Two more kinds of
// damage are excluded (docs/log_format.md): the end of an active segment without proof that it was
// flushed, because it looks like a torn write; and a whole active segment, because only a majority
// without this node could tell where it ended.
//
// Images are damaged on one node only, because all others can send it theirs.
//
// With Reach::beyond every copy may be damaged, including manifests and images. Then groups halt,
// for good if no node has the missing data, but their replies must still be true.
//
// Owned by the Faults of a run. Deterministic.
class CorruptionInjector {
 public:
  struct Reach {
    // Damage any copy, beyond what the cluster promises to survive.
    bool beyond = false;
    // Also the end of an active segment.
    bool unproven = false;
    // Also the images of the last node.
    bool snapshot_files = false;
  };
  CorruptionInjector(std::vector<SimNode*> nodes, const Reach& reach)
      : nodes_(std::move(nodes)), reach_(reach) {}

  // Damages the disk of `node` once. The node may be up or down. Returns the kind of damage. Empty:
  // no suitable place was found.
  std::string_view inject(SimNode& node, Random& random);
  // Damages the last entry of a log, if a checkpoint or an image proves that it was flushed. The
  // node must not lose its state store afterwards. Returns as strike().
  std::string_view corrupt_log_end(SimNode& node, Random& random) const;
  // Damages the last entry of a log before a torn write; only the header of the torn write proves
  // that the entry was flushed. For a node that is down. Returns as strike().
  std::string_view corrupt_before_torn(SimNode& node, Random& random) const;

  // Returns true if all logs of all nodes are sound on disk. Otherwise `where` gets the first one
  // that is not.
  [[nodiscard]] bool healed(std::string& where) const;

 private:
  // A frame on a disk.
  struct Frame {
    std::uint64_t begin = 0;
    std::uint64_t end = 0;
    std::uint64_t flushed = 0;
    // Set for an entry.
    std::optional<Index> index;
    // The entries that the frame stands for (an entry or a skip).
    std::optional<Index> first;
    Index last;
    Hash128 chain;
    // For an entry: the position of its payload.
    std::uint64_t payload = 0;
    std::uint32_t payload_bytes = 0;
    // False if only the checksum of the header is right.
    bool intact = true;
  };
  // A segment, and the range of its bytes to damage.
  struct Target {
    GroupId group;
    std::string path;
    storage::SegmentRecord record;
    // Of the segment. If that is packed, the file has others.
    std::vector<std::byte> bytes;
    bool compressed = false;
    std::vector<Frame> frames;
    // Frames of which only the header is sound. They prove what was flushed before them and contain
    // nothing.
    std::vector<Frame> torn{};
    std::uint64_t begin = 0;
    std::uint64_t end = 0;
    // No entry follows the range; markers after it are damaged, too.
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
  // Selects the last entry, and the markers between it and a torn write that proves it. Returns the
  // end of the entry's last checked byte. Empty if there is no such write.
  [[nodiscard]] static std::optional<std::uint64_t> target_before_torn(Target& target);
  // Turns the last entry into a torn write, if others have it and the entry before it. Returns
  // false if it did nothing.
  [[nodiscard]] bool tear_last(SimNode& node, Target& target, Random& random) const;
  // True if a majority can do without this node's copy.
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
  // Returns the damaged entries. Empty if the damage would look like a torn tail, or if no repair
  // could restore them.
  [[nodiscard]] std::optional<CorruptedRange> injected(const Target& target) const;
  // True if enough other nodes have the target's entries, and the damage does not look like a torn
  // tail.
  [[nodiscard]] bool allowed(SimNode& node, const Target& target) const;
  // True if the node itself knows where its log ended.
  [[nodiscard]] static bool knows_end(SimNode& node, GroupId group);
  // True if the other nodes can elect a leader, which then tells where the log of `node` ended.
  [[nodiscard]] bool others_elect(const SimNode& node, GroupId group) const;
  [[nodiscard]] bool holds(SimNode& node, GroupId group, const CorruptedRange& injected) const;
  // The newest entry that an image on the node's disk has applied.
  [[nodiscard]] static Index snapshot_index(SimNode& node, GroupId group);

  const std::vector<SimNode*> nodes_;
  const Reach reach_;
};

}  // namespace lignum::jepsen
