#include "storage/io/huge_page_pool.h"

#include <sys/mman.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>

#include "raft/base/check.h"
#include "storage/io/file.h"

namespace lignum::storage {

namespace {

// Has no destructor, because buffers in static objects are released during exit.
class HugePagePool {
 public:
  static constexpr std::size_t kUnitsPerPage = 64;
  static constexpr std::size_t kUnitBytes = kHugePageBytes / kUnitsPerPage;

  static HugePagePool& instance() {
    static HugePagePool pool;
    return pool;
  }

  // `bytes` is a power of two, and at least one unit. Returns an empty span if there is no room.
  std::span<std::byte> acquire(std::size_t bytes) {
    if (base_ == nullptr || bytes > kHugePageBytes) return {};
    // The lowest free place keeps the later pages untouched on a node with little load. Because
    // each buffer is aligned to its size, none crosses into another page.
    for (std::size_t at = 0; at < kHugePagePoolBytes; at += bytes) {
      std::atomic<std::uint64_t>& page = used_[at / kHugePageBytes];
      const std::uint64_t units = units_of(at, bytes);
      for (std::uint64_t used = page; (used & units) == 0;) {
        if (page.compare_exchange_weak(used, used | units)) return {base_ + at, bytes};
      }
    }
    return {};
  }

  void release(std::span<std::byte> memory) {
    const auto at = static_cast<std::size_t>(memory.data() - base_);
    const std::uint64_t units = units_of(at, memory.size());
    const std::uint64_t before = used_[at / kHugePageBytes].fetch_and(~units);
    CHECK((before & units) == units);
  }

  [[nodiscard]] std::size_t bytes_in_use() const {
    int units = 0;
    for (const auto& page : used_) units += std::popcount(page.load());
    return static_cast<std::size_t>(units) * kUnitBytes;
  }

 private:
  HugePagePool() {
    // malloc could return memory that is already backed by small pages. The mapping has one extra
    // page, because older kernels do not align it.
    std::size_t bytes = kHugePagePoolBytes + kHugePageBytes;
    void* memory =
        ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) return;
    base_ = static_cast<std::byte*>(std::align(kHugePageBytes, kHugePagePoolBytes, memory, bytes));
    // If the kernel declines, the pool works with small pages.
    (void)::madvise(base_, kHugePagePoolBytes, MADV_HUGEPAGE);
  }

  // Returns the bits for a range of the pool that lies within one page.
  static std::uint64_t units_of(std::size_t at, std::size_t bytes) {
    return UINT64_MAX >> (kUnitsPerPage - bytes / kUnitBytes) << (at / kUnitBytes % kUnitsPerPage);
  }

  std::byte* base_ = nullptr;
  // For each page, one bit for each unit that belongs to a buffer.
  std::array<std::atomic<std::uint64_t>, kHugePagePoolBytes / kHugePageBytes> used_{};
};

}  // namespace

AlignedBuffer huge_page_buffer(std::size_t bytes) {
  const std::size_t rounded = std::bit_ceil(std::max(bytes, HugePagePool::kUnitBytes));
  const std::span<std::byte> memory = HugePagePool::instance().acquire(rounded);
  if (memory.empty()) return AlignedBuffer::for_overwrite(rounded);
  return {memory, [](std::span<std::byte> unused) { HugePagePool::instance().release(unused); }};
}

std::size_t huge_page_bytes_in_use() { return HugePagePool::instance().bytes_in_use(); }

}  // namespace lignum::storage
