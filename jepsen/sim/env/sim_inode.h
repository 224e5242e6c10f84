#pragma once

// A file of SimDisk, the simulator's in-memory file system (sim_disk.h): what a process sees, what
// is durable, and the pending changes: the writes and resizes since the last sync, which a crash
// may lose.

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"

namespace lignum::jepsen {

// The bytes of a simulated file: a growable array whose copies share their 4 KiB pages until one of
// them is written to. Pages that contain only zeros need no memory. Not thread-safe.
class PagedBytes {
 public:
  // An immutable range of the bytes, together with its position in the file.
  class Part;

  [[nodiscard]] std::uint64_t size() const { return size_; }
  // Reads into `out` from `position` on. Returns the number of bytes read.
  std::size_t read(std::uint64_t position, std::span<std::byte> out) const;
  // Writes `data` at `position`. If `position` is beyond the end, the hole is filled with zeros.
  void write(std::uint64_t position, Bytes data);
  // Truncates, or extends with zeros.
  void resize(std::uint64_t bytes);

  // Returns a copy-on-write snapshot of `bytes` bytes at `position`; fewer at the end of the file.
  [[nodiscard]] Part part(std::uint64_t position, std::size_t bytes) const;
  // Writes `part` to its original position, in this or another file.
  void put(const Part& part);

 private:
  static constexpr std::size_t kPageBytes = 4096;
  using Page = std::array<std::byte, kPageBytes>;
  using Pages = std::vector<std::shared_ptr<Page>>;

  [[nodiscard]] const Page* page(std::size_t number) const { return (*pages_)[number].get(); }
  // Returns the list of pages. Copies it first if it is shared.
  Pages& own_pages();
  void write_page(std::size_t number, std::size_t within, Bytes data);

  // Never null.
  std::shared_ptr<Pages> pages_ = std::make_shared<Pages>();
  std::uint64_t size_ = 0;
};

// A range of bytes of a PagedBytes. It shares the pages until the original is written to.
class PagedBytes::Part {
 public:
  Part() = default;
  [[nodiscard]] std::uint64_t position() const { return position_; }
  [[nodiscard]] std::size_t size() const { return size_; }
  // Returns the bytes that start `at` bytes into this range, up to the end of their page or of the
  // range.
  [[nodiscard]] Bytes chunk(std::size_t at) const;
  // Returns the subrange of `bytes` bytes that starts `at` bytes into this range.
  [[nodiscard]] Part part(std::size_t at, std::size_t bytes) const;

 private:
  friend class PagedBytes;
  std::uint64_t position_ = 0;
  std::size_t size_ = 0;
  // Begins with the page that contains the first byte.
  Pages pages_;
};

// The random choices of a crash. The same seed gives the same choices on every platform.
class CrashRandom {
 public:
  explicit CrashRandom(std::uint64_t seed) : random_(seed, "crash") {}
  // Returns a random number in [0, bound). `bound` must not be 0.
  std::uint64_t below(std::uint64_t bound) { return random_.below(bound); }
  // Returns 10, 50 or 90, for use with happens(). A crash draws one such survival probability for
  // all pending changes of a file, so that some files keep most changes and others few.
  std::uint64_t draw_percent() { return 10 + 40 * below(3); }
  // Returns true with a probability of `percent` percent.
  bool happens(std::uint64_t percent) { return below(100) < percent; }

 private:
  Random random_;
};

// A file. Owned by the directory entries and handles that refer to it; guarded by the disk's lock.
//
// Pending changes are kept as whole sectors, like in a page cache: a later version of a sector
// contains the earlier writes to it.
class SimInode {
 public:
  [[nodiscard]] std::uint64_t size() const { return now_.size(); }
  std::size_t read(std::uint64_t position, std::span<std::byte> out) const {
    return now_.read(position, out);
  }
  // Makes `data` visible, but not yet durable. `call` is the sequence number of the write, by which
  // a crash identifies the last one.
  void write(std::uint64_t position, Bytes data, std::uint64_t call);
  void resize(std::uint64_t bytes);
  // Makes the pending changes durable, except for abandoned ones.
  void sync();
  // Simulates a failed sync: the changes that are pending now stay visible, but no later sync()
  // makes them durable.
  void abandon_pending();

  // Returns the `call` of the last pending write, or 0 if no write is pending.
  [[nodiscard]] std::uint64_t last_pending_write() const;
  // Returns the contents that the file would have after a crash. `data` selects which pending
  // changes survive: none, all, or a subset chosen with `dice`. With `tear`, the last sector of the
  // last pending write is only partly written.
  [[nodiscard]] PagedBytes crashed(CrashRandom& dice, Survival data, bool tear) const;
  // The contents that a process sees, including the pending changes.
  [[nodiscard]] const PagedBytes& current() const { return now_; }

  // Sets both the visible and the durable contents, for corruption or a new disk.
  void put(const PagedBytes& bytes);
  // Corrupts the file: inverts the bits of `mask` in the byte at position `byte`.
  void flip(std::uint64_t byte, std::uint8_t mask);

  int links = 0;    // directory entries of this file that the process sees
  int handles = 0;  // open files

 private:
  struct Change {
    bool resized = false;
    bool abandoned = false;
    std::uint64_t new_size = 0;  // of a resize
    std::uint64_t call = 0;
    // For a write: whole sectors, except at the end of the file.
    PagedBytes::Part written{};
  };
  void apply(PagedBytes& target, const Change& change) const;
  void supersede(std::size_t newer);

  PagedBytes now_;
  PagedBytes durable_;
  std::vector<Change> pending_;
};

}  // namespace lignum::jepsen
