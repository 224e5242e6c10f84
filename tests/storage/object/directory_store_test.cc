// Tests a backup directory that several writers share.

#include "storage/object/directory_store.h"

#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <future>
#include <vector>

#include "tests/support/temporary_directory.h"

namespace lignum::storage::directory_store_test {
namespace {

TEST(SharedDirectoryStore, ReplacedObjectIsReadWholeAndNoWriterFails) {
  const TemporaryDirectory root;
  const std::vector<std::byte> small(10, std::byte{1});
  const std::vector<std::byte> large(20, std::byte{2});
  const auto write = [&root](const std::vector<std::byte>& bytes) {
    DirectoryStore store(root.path());
    for (int i = 0; i < 100; ++i) {
      const auto put = store.put("tier/head", bytes);
      ASSERT_TRUE(put) << put.error().describe();
    }
  };
  DirectoryStore reader(root.path());
  ASSERT_TRUE(reader.put("tier/head", small));
  const auto first = std::async(std::launch::async, write, small);
  const auto second = std::async(std::launch::async, write, large);
  do {
    const auto read = reader.get("tier/head");
    ASSERT_TRUE(read) << read.error().describe();
    ASSERT_TRUE(*read == small || *read == large) << read->size() << " bytes";
  } while (second.wait_for(std::chrono::seconds(0)) != std::future_status::ready);
  first.wait();
}

}  // namespace
}  // namespace lignum::storage::directory_store_test
