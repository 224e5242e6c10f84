// Tests the encryption of backup objects.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <span>
#include <string>
#include <vector>

#include "net/backup/backup_crypto.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::net::backup_key_test {
namespace {

constexpr std::size_t kPlainBlock = BackupKey::kBlockBytes;
constexpr std::size_t kStoredBlock = kPlainBlock + 16;
constexpr std::size_t kObjectHeader = 32;

BackupKey backup_key_of(char digit) {
  return *BackupKey::parse(std::string(BackupKey::kPrefix) + std::string(64, digit));
}

TEST(BackupKey, DecryptsWhatItEncryptsAtEveryBlockBoundary) {
  const BackupKey key = backup_key_of('a');
  for (const std::size_t size : {std::size_t{0}, std::size_t{1}, kPlainBlock - 1, kPlainBlock,
                                 kPlainBlock + 1, 2 * kPlainBlock, 5 * kPlainBlock + 7}) {
    const std::vector<std::byte> plaintext(size, std::byte{'x'});
    const std::vector<std::byte> object = key.encrypt(plaintext);
    EXPECT_EQ(key.decrypt(object).value(), plaintext) << size;
    EXPECT_EQ(key.encrypt(plaintext), object) << size;
    EXPECT_FALSE(backup_key_of('b').decrypt(object)) << size;
  }
}

TEST(BackupKey, NeverRepeatsAKeystream) {
  const BackupKey key = backup_key_of('a');
  std::vector<std::byte> plaintext(3 * kPlainBlock);
  const std::vector<std::byte> first = key.encrypt(plaintext);
  plaintext.back() = std::byte{1};
  const std::vector<std::byte> second = key.encrypt(plaintext);
  const auto start_of = [](Bytes object, std::size_t block) {
    return object.subspan(kObjectHeader + block * kStoredBlock, 16);
  };
  EXPECT_FALSE(std::ranges::equal(start_of(first, 0), start_of(first, 1)));
  EXPECT_FALSE(std::ranges::equal(start_of(first, 0), start_of(second, 0)));
}

TEST(BackupKey, RejectsChangedTruncatedAndReorderedObjects) {
  const BackupKey key = backup_key_of('a');
  std::vector<std::byte> small = key.encrypt(std::vector<std::byte>(20));
  for (std::size_t at = 0; at < small.size(); ++at) {
    EXPECT_FALSE(key.decrypt(Bytes(small).first(at))) << at;
    small[at] ^= std::byte{1};
    EXPECT_EQ(key.decrypt(small).error().code(), Errc::kCorrupt) << at;
    small[at] ^= std::byte{1};
  }
  std::vector<std::byte> large = key.encrypt(std::vector<std::byte>(3 * kPlainBlock));
  EXPECT_FALSE(key.decrypt(Bytes(large).first(kObjectHeader + 2 * kStoredBlock)));
  const std::span<std::byte> blocks = std::span(large).subspan(kObjectHeader);
  std::ranges::swap_ranges(blocks.first(kStoredBlock), blocks.subspan(kStoredBlock, kStoredBlock));
  EXPECT_FALSE(key.decrypt(large));
}

// The expected values were computed with Python's hmac and cryptography modules.
TEST(BackupKey, MatchesAnIndependentImplementation) {
  const BackupKey key = backup_key_of('a');
  EXPECT_EQ(key.id(), "b628ff09470c4b57");
  const std::string text = "abc";
  EXPECT_EQ(fmt::format("{:02x}", fmt::join(key.encrypt(std::as_bytes(std::span(text))), "")),
            "8fc2305129b4653b48f27239fb354484c06733c80b8da5c24e6749507bc0705e"
            "976a2cbf5316cb11a20ef8835b7a1d86755b6c");
}

TEST(BackupKey, RejectsOtherTextWithoutQuotingIt) {
  const std::string prefix(BackupKey::kPrefix);
  for (const std::string& text :
       {std::string(64, 'c'), prefix + std::string(63, 'c'), prefix + std::string(65, 'c'),
        prefix + std::string(63, 'c') + "x"}) {
    const auto key = BackupKey::parse(text);
    ASSERT_FALSE(key) << text;
    EXPECT_FALSE(key.error().message().contains("cccc"));
  }
}

}  // namespace
}  // namespace lignum::net::backup_key_test
