// Fuzzes the group configuration decoder. A decoded configuration must be valid and have exactly
// one encoding. The first input byte selects whether the checksum is corrected, so that the fuzzer
// reaches the member lists.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/membership.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::membership_fuzz {

namespace {

constexpr std::size_t kCrcAt = 4;
constexpr std::size_t kCrcFrom = 8;

}  // namespace

FUZZ_TARGET(membership, input) {
  Input in(input);
  const bool sealed = in.take<std::uint8_t>() % 2 == 1;
  std::vector<std::byte> bytes(in.rest().begin(), in.rest().end());
  if (sealed && bytes.size() >= kCrcFrom) {
    store_le<std::uint32_t>(bytes, kCrcAt, crc32c(Bytes(bytes).subspan(kCrcFrom)));
  }
  const auto membership = raft::decode_membership(bytes);
  if (!membership) return;
  CHECK(raft::validate(*membership));
  CHECK(membership->members().size() <= raft::kMembersMax);
  CHECK(std::ranges::equal(raft::encode(*membership).bytes(), bytes));
}

}  // namespace lignum::fuzz::membership_fuzz
