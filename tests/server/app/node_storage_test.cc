// Tests the state store of a node whose database is lost while it is running.

#include "server/app/startup.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <map>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "storage/node/state_store.h"
#include "tests/support/errc_of.h"
#include "tests/support/temporary_directory.h"

namespace lignum::server::node_storage_test {
namespace {

std::map<std::string, std::string> all(storage::StateStore& store) {
  std::map<std::string, std::string> pairs;
  EXPECT_TRUE(store.scan("", [&](std::string_view key, std::string_view value) -> Result<void> {
    pairs.emplace(key, value);
    return {};
  }));
  return pairs;
}

// Otherwise a group's next checkpoint would hold only the changes since the previous one, yet pass
// for its complete state.
TEST(NodeStorage, RecreatedDatabaseRequiresFullCheckpoint) {
  const TemporaryDirectory temporary;
  const auto opened = NodeStorage::open(temporary.path() + "/data");
  ASSERT_TRUE(opened) << opened.error().describe();
  storage::StateStore& store = (*opened)->state_store();
  ASSERT_TRUE(store.write({{.key = "1/a", .value = "x"}}));
  ASSERT_TRUE(store.write({{.key = "2/a", .value = "x"}}));
  std::filesystem::remove_all(temporary.path() + "/data/state");
  // LevelDB detects the loss when it next creates a file.
  Result<void> written;
  for (int i = 0; i < 100 && written; ++i) {
    written = store.write({{.key = "1/b", .value = std::string(100'000, 'x')}});
  }
  EXPECT_EQ(errc_of(written), Errc::kCorrupt);
  EXPECT_EQ(errc_of(store.write({{.key = "1/b", .value = "y"}})), Errc::kUnavailable);
  ASSERT_TRUE(store.drop("1/"));
  EXPECT_TRUE(store.write({{.key = "1/a", .value = "x"}, {.key = "1/b", .value = "y"}}));
  EXPECT_TRUE(store.write({{.key = "1/b", .value = "z"}}));
  EXPECT_EQ(errc_of(store.write({{.key = "2/b", .value = "y"}})), Errc::kUnavailable);
  EXPECT_EQ(all(store), (std::map<std::string, std::string>{{"1/a", "x"}, {"1/b", "z"}}));
  ASSERT_TRUE(store.drop("2/"));
  EXPECT_TRUE(store.write({{.key = "2/b", .value = "y"}}));
}

}  // namespace
}  // namespace lignum::server::node_storage_test
