#pragma once

// The directories of a simulated disk. Their entries are volatile until they are synced.

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/sim/env/sim_inode.h"

namespace lignum::jepsen {

struct SimDirectory;

// A directory entry. Exactly one of the two is set.
struct SimEntry {
  std::shared_ptr<SimInode> file{};
  std::shared_ptr<SimDirectory> directory{};
  friend bool operator==(const SimEntry&, const SimEntry&) = default;
};

using SimNames = std::map<std::string, SimEntry, std::less<>>;

// A directory. Guarded by the disk's lock.
struct SimDirectory {
  // A change of names that is not synced. `from` is empty for a creation, `to` for a removal.
  struct Change {
    std::string from{};
    std::string to{};
    SimEntry entry{};
    bool abandoned = false;
  };

  SimNames now;
  SimNames durable;
  std::vector<Change> pending;
  bool locked = false;
  // Removed by another process while it was in use.
  bool removed = false;

  // Applies a change. It becomes durable with the next sync().
  void change(const Change& change);
  void sync();
  // A sync failed: the changes that are pending now will never be durable.
  void abandon_pending();
  // The names after a crash.
  [[nodiscard]] SimNames crashed(CrashRandom& dice, Survival survival) const;
};

// The parameters of crashed_tree(). `torn` is the file whose last sector is torn, or null.
struct TreeCrash {
  Survival data = Survival::kAll;
  Survival names = Survival::kAll;
  const SimInode* torn = nullptr;
};
[[nodiscard]] std::shared_ptr<SimDirectory> crashed_tree(const SimDirectory& root,
                                                         CrashRandom& dice, const TreeCrash& crash);
// Returns a deep copy of the tree as the process sees it.
[[nodiscard]] std::shared_ptr<SimDirectory> cloned_tree(const SimDirectory& root);

// Removes all entries below, as rm -r does.
void unlink_all(SimDirectory& directory);

// Releases the locks of a dead process.
void unlock_all(SimDirectory& root);

// Returns the sum of the sizes of all visible files below `root`.
[[nodiscard]] std::uint64_t bytes_below(const SimDirectory& root);

// Returns all visible files below `root`, by path.
[[nodiscard]] std::map<std::string, std::shared_ptr<SimInode>> files_of(const SimDirectory& root);

}  // namespace lignum::jepsen
