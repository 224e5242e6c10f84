// Tests the allocation of buffers from the pool of huge pages.

#include "storage/io/huge_page_pool.h"

#include <gtest/gtest.h>

#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <thread>
#include <vector>

#include "raft/base/random.h"
#include "storage/io/file.h"

namespace lignum::storage::huge_page_pool_test {
namespace {

TEST(HugePagePool, BufferLiesWithinOnePage) {
  const AlignedBuffer small = huge_page_buffer(1);
  const AlignedBuffer large = huge_page_buffer(kHugePageBytes - 1);
  EXPECT_EQ(small.size(), 32U << 10);
  EXPECT_EQ(large.size(), kHugePageBytes);
  EXPECT_EQ(std::bit_cast<std::uintptr_t>(large.bytes().data()) % kHugePageBytes, 0U);
}

TEST(HugePagePool, FullPoolAndLargeRequestsUseHeap) {
  constexpr std::size_t kBytes = std::size_t{32} << 10;
  const std::size_t before = huge_page_bytes_in_use();
  std::vector<AlignedBuffer> buffers;
  buffers.push_back(huge_page_buffer(kHugePageBytes + 1));
  EXPECT_EQ(buffers.back().size(), 2 * kHugePageBytes);
  EXPECT_EQ(huge_page_bytes_in_use(), before);
  for (std::size_t total = 0; total <= kHugePagePoolBytes; total += kBytes) {
    buffers.push_back(huge_page_buffer(kBytes));
    ASSERT_EQ(buffers.back().size(), kBytes);
  }
  EXPECT_EQ(huge_page_bytes_in_use(), kHugePagePoolBytes);
  buffers.clear();
  EXPECT_EQ(huge_page_bytes_in_use(), before);
}

// Replaces random buffers, and checks that each still has its owner's mark in every block.
void churn_huge_page_buffers(std::size_t thread) {
  Random random(thread);
  std::array<AlignedBuffer, 8> buffers;
  for (int round = 0; round < 2000; ++round) {
    const std::size_t slot = random.below(buffers.size());
    const auto mark = static_cast<std::byte>(thread * buffers.size() + slot);
    AlignedBuffer& buffer = buffers[slot];
    for (std::size_t at = 0; at < buffer.size(); at += kBlockBytes) {
      ASSERT_EQ(buffer.bytes()[at], mark);
    }
    buffer = huge_page_buffer(kHugePageBytes >> random.below(10));
    for (std::size_t at = 0; at < buffer.size(); at += kBlockBytes) buffer.span()[at] = mark;
  }
}

TEST(HugePagePool, BuffersOfConcurrentThreadsDoNotOverlap) {
  const std::jthread first(churn_huge_page_buffers, std::size_t{1});
  const std::jthread second(churn_huge_page_buffers, std::size_t{2});
}

}  // namespace
}  // namespace lignum::storage::huge_page_pool_test
