#pragma once

// The directories of SimDisk, the simulator's in-memory file system (sim_disk.h). A change of a
// directory's entries can be lost in a crash until the directory is synced.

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
    // True if a sync failed while the change was pending, so it never becomes durable.
    bool abandoned = false;
  };

  // The entries that a process sees, the entries as of the last sync, and the changes since then.
  SimNames now;
  SimNames durable;
  std::vector<Change> pending;
  // True while a process holds the directory's lock.
  bool locked = false;
  // Removed by another process while it was in use.
  bool removed = false;

  // Applies a change. It becomes durable with the next sync().
  void change(const Change& change);
  void sync();
  // A sync failed: the changes that are pending now will never be durable.
  void abandon_pending();
  // Returns the entries after a crash. `survival` selects which pending changes are kept.
  [[nodiscard]] SimNames crashed(CrashRandom& dice, Survival survival) const;
};

// The parameters of crashed_tree(): which unsynced file contents (`data`) and directory changes
// (`names`) survive. `torn` is the file whose last sector is torn, or null.
struct TreeCrash {
  Survival data = Survival::kAll;
  Survival names = Survival::kAll;
  const SimInode* torn = nullptr;
};
// Returns a copy of the tree as a power cut would leave it.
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
