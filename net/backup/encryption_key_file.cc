#include "net/backup/encryption_key_file.h"

#include <openssl/rand.h>

#include <array>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "net/backup/backup_crypto.h"
#include "raft/base/check.h"
#include "raft/base/error.h"

namespace lignum::net {

std::string generate_backup_key() {
  std::array<unsigned char, 32> secret{};
  CHECK(RAND_priv_bytes(secret.data(), static_cast<int>(secret.size())) == 1);
  const std::string text = fmt::format("{}{:02x}", BackupKey::kPrefix, fmt::join(secret, ""));
  const auto key = BackupKey::parse(text);
  CHECK(key.has_value());
  return fmt::format("# Lignum backup key {}\n{}\n", key->id(), text);
}

Result<std::vector<BackupKey>> read_backup_keys(const std::string& path) {
  namespace fs = std::filesystem;
  std::vector<BackupKey> keys;
  if (path.empty()) return keys;
  std::error_code error;
  const fs::file_status status = fs::status(path, error);
  if (status.type() == fs::file_type::not_found) {
    return fail(Errc::kNotFound, fmt::format("the backup key file {} does not exist", path));
  }
  std::ifstream in(path);
  if (!in) {
    return fail(Errc::kPermissionDenied,
                fmt::format("this user cannot read the backup key file {}", path));
  }
  if (fs::is_regular_file(status) &&
      (status.permissions() & fs::perms::others_read) != fs::perms::none) {
    return fail(
        Errc::kPermissionDenied,
        fmt::format("all users can read the backup key file {0}; run: chmod 600 {0}", path));
  }
  std::string line;
  for (int number = 1; std::getline(in, line); ++number) {
    std::istringstream words(line);
    for (std::string word; words >> word && !word.starts_with('#');) {
      auto key = BackupKey::parse(word);
      if (!key) {
        return fail(Errc::kInvalidArgument,
                    fmt::format("{}:{}: {}", path, number, key.error().message()));
      }
      keys.push_back(*std::move(key));
    }
  }
  if (!keys.empty()) return keys;
  return fail(
      Errc::kInvalidArgument,
      fmt::format("{} has no backup key; 'logctl backups create-key' prints a new one", path));
}

}  // namespace lignum::net
