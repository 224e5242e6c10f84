// Tests the node identity file under crashes, corruption and changes of the feature level.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"
#include "storage/io/file.h"
#include "storage/node/identity_file.h"
#include "tests/storage/crash_images.h"
#include "tests/support/errc_of.h"

namespace lignum::storage::identity_test {
namespace {

using jepsen::SimDisk;

NodeIdentity sample_identity() {
  NodeIdentity identity{.node = NodeId(3), .incarnation = NodeIncarnation(0x123456789ABCDEF0)};
  for (std::size_t i = 0; i < identity.cluster.bytes.size(); ++i) {
    identity.cluster.bytes.at(i) = static_cast<std::byte>(i * 17);
  }
  return identity;
}

TEST(Identity, IsWrittenOnce) {
  SimDisk disk;
  const auto root = disk.root();
  EXPECT_EQ(load_identity(*root).value(), std::nullopt);
  ASSERT_TRUE(store_identity(*root, sample_identity()));
  EXPECT_EQ(load_identity(*root).value(), sample_identity());
  EXPECT_EQ(errc_of(store_identity(*root, sample_identity())), Errc::kAlreadyExists);
  EXPECT_EQ(sample_identity().cluster.text(), "00112233445566778899aabbccddeeff");
}

TEST(Identity, IsIntactOrAbsentAfterEveryCrash) {
  for (std::uint64_t at = 1;; ++at) {
    SimDisk disk;
    disk.crash_at(at);
    const auto root = disk.root();
    const bool acked = store_identity(*root, sample_identity()).has_value();
    for_each_crash_image(disk, [&](std::unique_ptr<SimDisk> after) {
      const auto other = after->root();
      const auto loaded = load_identity(*other);
      ASSERT_TRUE(loaded) << loaded.error().describe();
      ASSERT_TRUE(*loaded == sample_identity() || (!acked && !*loaded)) << "crash at call " << at;
      if (!*loaded) {
        ASSERT_TRUE(store_identity(*other, sample_identity()));
        ASSERT_EQ(load_identity(*other).value(), sample_identity());
      }
    });
    if (acked) {
      ASSERT_GT(at, 5U);
      break;
    }
  }
}

TEST(Identity, FlipsAndTruncationsAreRepairedOrReported) {
  SimDisk disk;
  ASSERT_TRUE(store_identity(*disk.root(), sample_identity()));
  const auto good = disk.contents(kIdentityFileName);
  for (std::size_t at = 0; at < good.size(); ++at) {
    const auto corrupt = disk.clone();
    corrupt->flip(kIdentityFileName, at, 0x10);
    const auto loaded = load_identity(*corrupt->root());
    ASSERT_TRUE(loaded) << at;
    ASSERT_EQ(*loaded, sample_identity());
    ASSERT_EQ(corrupt->contents(kIdentityFileName), good);
  }
  for (std::size_t length = 0; length < good.size(); ++length) {
    const auto cut = disk.clone();
    cut->truncate(kIdentityFileName, length);
    const auto loaded = load_identity(*cut->root());
    ASSERT_EQ(loaded.has_value(), length >= good.size() / 2) << length;
    if (loaded) {
      ASSERT_EQ(*loaded, sample_identity());
      ASSERT_EQ(cut->contents(kIdentityFileName), good);
    } else {
      ASSERT_EQ(errc_of(loaded), Errc::kCorrupt);
      ASSERT_THAT(loaded.error().message(), testing::HasSubstr("both copies are corrupt"));
    }
  }
}

TEST(Identity, UnreadableCopyIsRepairedFromTheOther) {
  SimDisk disk;
  ASSERT_TRUE(store_identity(*disk.root(), sample_identity()));
  const auto good = disk.contents(kIdentityFileName);
  const auto refuse = [](SimDisk& failing, std::uint64_t byte) {
    failing.fail({.op = jepsen::DiskOp::kRead,
                  .span = jepsen::FaultSpan::kUntilCleared,
                  .path_part = kIdentityFileName,
                  .byte = byte});
  };
  for (const std::uint64_t byte : {std::uint64_t{50}, kBlockBytes + std::uint64_t{50}}) {
    const auto failing = disk.clone();
    // Corrupt the copy too, so that it matches the original only if it is rewritten.
    failing->flip(kIdentityFileName, byte, 1);
    refuse(*failing, byte);
    const auto loaded = load_identity(*failing->root());
    ASSERT_TRUE(loaded) << loaded.error().describe();
    EXPECT_EQ(*loaded, sample_identity());
    EXPECT_EQ(failing->contents(kIdentityFileName), good);

    // The other copy is corrupt. The file is left alone, because this copy may become readable.
    const auto hopeless = disk.clone();
    hopeless->flip(kIdentityFileName, kBlockBytes + 50 - (byte - 50), 1);
    const auto before = hopeless->contents(kIdentityFileName);
    refuse(*hopeless, byte);
    EXPECT_EQ(errc_of(load_identity(*hopeless->root())), Errc::kIo);
    EXPECT_EQ(hopeless->contents(kIdentityFileName), before);
    hopeless->clear_faults();
    EXPECT_EQ(load_identity(*hopeless->root()).value(), sample_identity());
  }
}

TEST(Identity, CrashDuringRepairLosesNothing) {
  SimDisk disk;
  ASSERT_TRUE(store_identity(*disk.root(), sample_identity()));
  disk.flip(kIdentityFileName, 9, 0x01);
  for (std::uint64_t at = 1; at <= 6; ++at) {
    const auto corrupt = disk.clone();
    corrupt->crash_at(at);
    const auto root = corrupt->root();
    const bool loaded = load_identity(*root).has_value();
    EXPECT_EQ(loaded, !corrupt->crashed());
    for_each_crash_image(*corrupt, [&](std::unique_ptr<SimDisk> after) {
      ASSERT_EQ(load_identity(*after->root()).value(), sample_identity());
    });
  }
}

TEST(Identity, FullDiskDefersRepair) {
  SimDisk disk;
  ASSERT_TRUE(store_identity(*disk.root(), sample_identity()));
  disk.flip(kIdentityFileName, 9, 0x01);
  disk.set_capacity(disk.used_bytes());
  EXPECT_EQ(load_identity(*disk.root()).value(), sample_identity());
  EXPECT_FALSE(read_identity(*disk.root()).value()->good[0]);
  disk.set_capacity(2 * disk.used_bytes());
  EXPECT_EQ(load_identity(*disk.root()).value(), sample_identity());
  EXPECT_TRUE(read_identity(*disk.root()).value()->good[0]);
}

TEST(Identity, RaisedFeatureLevelStaysAndOlderBuildRefusesItUnchanged) {
  SimDisk disk;
  const auto root = disk.root();
  ASSERT_TRUE(store_identity(*root, sample_identity()));
  ASSERT_TRUE(raise_feature_level(*root, kTestFeatureLevel));
  EXPECT_EQ(errc_of(raise_feature_level(*root, kFirstFeatureLevel)), Errc::kUnsupported);

  // An older build does not even repair the file.
  disk.flip(kIdentityFileName, 9, 0x01);
  const auto before = disk.contents(kIdentityFileName);
  const auto refused = load_identity(*root);
  ASSERT_EQ(errc_of(refused), Errc::kUnsupported);
  EXPECT_THAT(refused.error().message(), testing::HasSubstr("install Lignum next (test) or later"));
  EXPECT_EQ(disk.contents(kIdentityFileName), before);

  NodeIdentity raised = sample_identity();
  raised.feature_level = kTestFeatureLevel;
  EXPECT_EQ(load_identity(*root, kTestFeatureLevel).value(), raised);
  EXPECT_EQ(errc_of(load_identity(*root)), Errc::kUnsupported) << "the repair keeps the level";
}

TEST(Identity, RaisingFeatureLevelLosesNothingInACrash) {
  for (std::uint64_t at = 1;; ++at) {
    SimDisk disk;
    const auto root = disk.root();
    ASSERT_TRUE(store_identity(*root, sample_identity()));
    const auto raising = disk.clone();
    raising->crash_at(at);
    const bool raised = raise_feature_level(*raising->root(), kTestFeatureLevel).has_value();
    for_each_crash_image(*raising, [&](std::unique_ptr<SimDisk> after) {
      const auto loaded = load_identity(*after->root(), kTestFeatureLevel);
      ASSERT_TRUE(loaded && *loaded) << "crash at call " << at;
      ASSERT_EQ((*loaded)->node, sample_identity().node);
      if (raised) ASSERT_EQ((*loaded)->feature_level, kTestFeatureLevel);
    });
    if (raised) {
      ASSERT_GT(at, 4U);
      break;
    }
  }
}

TEST(Identity, RefusesOtherLayoutsAndContradictions) {
  SimDisk disk;
  ASSERT_TRUE(store_identity(*disk.root(), sample_identity()));
  for (const std::uint32_t version : {2U, 15U, 17U}) {
    auto other = disk.contents(kIdentityFileName);
    for (const std::size_t copy : {std::size_t{0}, kBlockBytes}) {
      store_le<std::uint32_t>(other, copy + 4, version);
      store_le<std::uint32_t>(other, copy + 4092, crc32c(Bytes(other).subspan(copy, 4092)));
    }
    disk.put(kIdentityFileName, other);
    const auto loaded = load_identity(*disk.root());
    ASSERT_EQ(errc_of(loaded), Errc::kUnsupported);
    EXPECT_THAT(loaded.error().message(),
                testing::HasSubstr(version < 16 ? "from before version 1.0" : "unknown layout"));
  }

  SimDisk two;
  ASSERT_TRUE(store_identity(*two.root(), sample_identity()));
  auto bytes = two.contents(kIdentityFileName);
  store_le<std::uint32_t>(bytes, 24, 4);
  store_le<std::uint32_t>(bytes, 4092, crc32c(Bytes(bytes).first(4092)));
  two.put(kIdentityFileName, bytes);
  EXPECT_EQ(errc_of(load_identity(*two.root())), Errc::kCorrupt);
}

}  // namespace
}  // namespace lignum::storage::identity_test
