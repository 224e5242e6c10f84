// Tests search indexes and compressed segments on real nodes.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <span>
#include <string>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "raft/base/function.h"
#include "storage/format/byte_order.h"

namespace lignum::cluster::compressed_segment_test {
namespace {

namespace fs = std::filesystem;
using testing::HasSubstr;

// Sleeps between polls, because compression runs at a low priority.
bool eventually(Node& node, const CopyableFunction<bool()>& condition) {
  const auto end = std::chrono::steady_clock::now() + 4 * kPatience;
  while (!condition()) {
    if (std::chrono::steady_clock::now() > end) return false;
    if (node.process().wait(std::chrono::milliseconds(200))) return false;
  }
  return true;
}

bool has_compressed_all(const Node& node) {
  const std::string stat = node.logctl({"stat"}).out;
  return stat.contains("compression saves") && !stat.contains("for an idle CPU");
}

// Appends enough to seal three segments.
void fill(const Node& node) {
  ASSERT_EQ(node.logctl({"streams", "create", "app", "--shards", "1"}).exit_code, 0);
  for (int part = 0; part < 8; ++part) {
    std::string lines;
    for (int i = part * 10'000; i < (part + 1) * 10'000; ++i) {
      lines +=
          fmt::format(R"({{"msg":"a request was served","trace":"t{}","host":"web{}","ms":{}}})"
                      "\n",
                      i, i % 4, i % 10);
    }
    ASSERT_EQ(node.logctl({"append", "app", "--json"}, lines).exit_code, 0);
  }
}

void expect_replies(const Node& node) {
  EXPECT_THAT(node.logctl({"read", "app", "trace:t12345", "-o", "logfmt"}).out,
              testing::MatchesRegex("[^\n]* trace=t12345 host=web1 ms=5\n"));
  EXPECT_THAT(node.logctl({"count", "app", "--by", "host", "--of", "ms", "-o", "json"}).out,
              HasSubstr(R"({"value":"web1","records":20000,"numbers":20000,"sum":100000,)"));
  EXPECT_EQ(node.logctl({"count", "app", "-g", "serv"}).out, "80000\n");
}

TEST(CompressingNode, CompressionPreservesResults) {
  Node node({.flags = {"--compress-segments=false", "--search-index=false"}});
  ASSERT_TRUE(node.start()) << node.errors();
  fill(node);
  expect_replies(node);
  EXPECT_THAT(node.logctl({"streams", "ls"}).out,
              testing::ContainsRegex("app +1 +80,000 +[0-9.]+ MiB"));
  ASSERT_TRUE(node.terminate());
  node.set_flags({});
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_TRUE(eventually(node, [&] { return has_compressed_all(node); })) << node.errors();
  expect_replies(node);
  node.kill();
  EXPECT_EQ(node.logctl({"verify", node.data().string()}).exit_code, 0);
  ASSERT_TRUE(node.start()) << node.errors();
  EXPECT_TRUE(has_compressed_all(node));
  expect_replies(node);
}

TEST(CompressingNode, RepairsCorruptSegmentFromUncompressedReplicas) {
  Node packer({.flags = {"--groups", "1"}});
  ASSERT_TRUE(packer.start()) << packer.errors();
  const Node::Options others{.flags = {"--join", packer.endpoint(), "--compress-segments=false"}};
  Node second(others);
  Node third(others);
  ASSERT_TRUE(second.start() && third.start());
  const auto is_well = [&] {
    return packer.logctl({"cluster", "status", "-o", "json"})
               .out.contains("\"failure_tolerance\":1,") &&
           packer.logctl({"verify", "--cluster"}).exit_code == 0 && has_compressed_all(packer);
  };
  fill(packer);
  ASSERT_TRUE(eventually(packer, is_well)) << packer.errors();
  ASSERT_TRUE(packer.terminate());

  const fs::path segment = packer.data() / "groups/1/0000000000000001.seg";
  std::string bytes = read_file(segment);
  ASSERT_TRUE(bytes.starts_with("LCOL"));
  // The first part of the body, which begins with the disk block after the metadata.
  const std::size_t metadata_bytes = load_le<std::uint32_t>(std::as_bytes(std::span(bytes)), 12);
  bytes.at((64 + metadata_bytes + 4095) / 4096 * 4096 + 4) ^= 1;
  write_file(segment, bytes);
  EXPECT_NE(packer.logctl({"verify", packer.data().string()}).exit_code, 0);
  ASSERT_TRUE(packer.start()) << packer.errors();
  ASSERT_TRUE(eventually(packer, [&] { return !fs::exists(segment) && is_well(); }))
      << packer.errors();
  expect_replies(packer);
}

}  // namespace
}  // namespace lignum::cluster::compressed_segment_test
