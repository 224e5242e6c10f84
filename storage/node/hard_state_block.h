#pragma once

// The block layout of the hard state file, which stores the Raft term and vote of every group of a
// node (docs/internals/log_format.md). Used by hard_state_file.h and by offline verification.
//
// The file begins with two copies of a header block. Each group then has two slots, which are
// written alternately so that a crash cannot destroy the previous state. Each slot holds two copies
// of a 4 KiB block.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>

#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/output.h"
#include "storage/io/file.h"

namespace lignum::storage {

inline constexpr std::size_t kHardStateHeaderCopies = 2;
inline constexpr std::size_t kHardStateSlots = 2;
inline constexpr std::size_t kHardStateSlotCopies = 2;
inline constexpr std::size_t kHardStateGroupBytes =
    kHardStateSlots * kHardStateSlotCopies * kBlockBytes;
inline constexpr std::uint32_t kHardStateFormatVersion = 1;

// Returns the file position of one copy of a group's state. `slot` and `copy` are 0 or 1.
[[nodiscard]] constexpr std::uint64_t hard_state_position(GroupId group, std::size_t slot,
                                                          std::size_t copy) {
  return kHardStateHeaderCopies * kBlockBytes + group.value() * kHardStateGroupBytes +
         (slot * kHardStateSlotCopies + copy) * kBlockBytes;
}

struct HardStateHeaderBlock {
  std::uint32_t version = kHardStateFormatVersion;
  // The number of groups for which the file has space.
  std::uint32_t groups = 0;
};

// One copy of one state. It belongs in slot `sequence` mod 2.
struct HardStateBlock {
  GroupId group;
  // Increases with every state that is stored for the group.
  std::uint64_t sequence = 0;
  // Empty if no state was ever stored for the group.
  std::optional<raft::HardState> state;
};

// `out` must be one block.
void encode_hard_state_header(const HardStateHeaderBlock& header, std::span<std::byte> out);
void encode_hard_state(const HardStateBlock& block, std::span<std::byte> out);
// Each returns nothing if the checksum or the kind of block is wrong.
[[nodiscard]] std::optional<HardStateHeaderBlock> decode_hard_state_header(Bytes block);
[[nodiscard]] std::optional<HardStateBlock> decode_hard_state(Bytes block);

}  // namespace lignum::storage
