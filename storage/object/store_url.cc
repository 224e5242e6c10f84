#include "storage/object/store_url.h"

#include <algorithm>
#include <atomic>
#include <cctype>
#include <cstddef>
#include <cstdlib>
#include <expected>
#include <filesystem>
#include <fstream>
#include <initializer_list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include <fmt/format.h>
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/object/ca_bundle.h"
#include "storage/object/directory_store.h"
#include "storage/object/object_store.h"
#include "storage/object/s3_credentials.h"
#include "storage/object/s3_store.h"
#include "storage/text/encoding.h"

namespace lignum::storage {

namespace {

constexpr std::string_view kFileScheme = "file://";
constexpr std::string_view kS3Scheme = "s3://";

using Variables = std::map<std::string, std::string>;

std::string from_environment(const char* name) {
  const char* const value = std::getenv(name);  // NOLINT(concurrency-mt-unsafe): see the header
  return value == nullptr ? "" : value;
}

bool has_only(std::string_view text, std::string_view signs) {
  return std::ranges::all_of(
      text, [signs](char c) { return (c > 0 && std::isalnum(c) != 0) || signs.contains(c); });
}

std::string_view trimmed(std::string_view text) {
  return strip_right(strip_left(text, " \t"), " \t\r");
}

// Lines NAME=VALUE, as a shell and systemd read them. A missing file has none.
Result<Variables> read_variables(const std::string& path) {
  namespace fs = std::filesystem;
  std::error_code error;
  const fs::file_status status = fs::status(path, error);
  if (status.type() == fs::file_type::not_found) return Variables();
  std::ifstream in(path);
  if (!in) {
    return fail(
        Errc::kPermissionDenied,
        fmt::format("this user cannot read {}; use sudo, or set the variables AWS_*", path));
  }
  if ((status.permissions() & fs::perms::others_read) != fs::perms::none) {
    return fail(Errc::kPermissionDenied,
                fmt::format("the credentials in {0} are world-readable; run: chmod 600 {0}", path));
  }
  Variables variables;
  std::string whole;
  for (int number = 1; std::getline(in, whole); ++number) {
    std::string_view line = trimmed(whole);
    if (line.empty() || line.starts_with('#')) continue;
    if (line.starts_with("export ")) line.remove_prefix(line.find(' '));
    const std::size_t equals = line.find('=');
    if (equals == std::string_view::npos) {
      return fail(Errc::kInvalidArgument, fmt::format("{}:{}: expected NAME=VALUE", path, number));
    }
    std::string_view value = trimmed(line.substr(equals + 1));
    if (value.size() >= 2 && value.front() == value.back() &&
        (value[0] == '"' || value[0] == '\'')) {
      value = value.substr(1, value.size() - 2);
    }
    variables[std::string(trimmed(line.substr(0, equals)))] = value;
  }
  return variables;
}

// Returns the first of these variables that is set. The environment takes precedence over the file.
std::string first_variable(Variables& file, std::initializer_list<const char*> names) {
  for (const char* const name : names) {
    if (std::string value = from_environment(name); !value.empty()) return value;
  }
  for (const char* const name : names) {
    if (!file[name].empty()) return file[name];
  }
  return {};
}

// Sets the endpoint and region.
Result<void> add_server(S3Options& options, Variables& file) {
  const auto first_of = [&file](std::initializer_list<const char*> names) {
    return first_variable(file, names);
  };
  const std::string addressing = first_of({"LIGNUM_S3_ADDRESSING"});
  options.virtual_hosted = addressing == "virtual";
  if (!options.virtual_hosted && !addressing.empty() && addressing != "path") {
    return fail(Errc::kInvalidArgument,
                fmt::format("LIGNUM_S3_ADDRESSING: '{}' must be path or virtual", addressing));
  }
  options.authorities = first_of({"AWS_CA_BUNDLE"});
  if (options.authorities.empty()) options.authorities = first_of({"SSL_CERT_FILE"});
  if (options.authorities.empty()) options.authorities = find_ca_bundle();
  options.region = first_of({"AWS_REGION", "AWS_DEFAULT_REGION"});
  if (options.region.empty()) options.region = "us-east-1";
  if (!has_only(options.region, "-_")) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("AWS_REGION: '{}' is not a region such as eu-central-1", options.region));
  }
  options.endpoint = first_of({"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"});
  while (options.endpoint.ends_with('/')) options.endpoint.pop_back();
  const std::string& endpoint = options.endpoint;
  if (endpoint.empty() || endpoint.starts_with("https://") || endpoint.starts_with("http://"))
    return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("AWS_ENDPOINT_URL: '{}' must begin with https:// or http://", endpoint));
}

// `get` returns a variable. All three parts of a key come from the same source.
std::optional<S3Credentials> access_key_in(const CopyableFunction<std::string(const char*)>& get) {
  const S3Credentials key{.key_id = get("AWS_ACCESS_KEY_ID"),
                          .secret = get("AWS_SECRET_ACCESS_KEY"),
                          .session_token = get("AWS_SESSION_TOKEN")};
  return key.key_id.empty() && key.secret.empty() ? std::nullopt : std::optional(key);
}

// Reads the file each time, so that a store that stays open finds a rotated key.
Result<S3Credentials> find_s3_credentials(RoleOptions role, const std::atomic<bool>& stop) {
  auto key = access_key_in(from_environment);
  if (!key) {
    TRY_ASSIGN(file, read_variables(role.keys_file));
    key = access_key_in([&](const char* name) { return file[name]; });
    role.variable = [&](const char* name) { return first_variable(file, {name}); };
    if (!key) return fetch_role_credentials(role, stop);
  }
  if (!key->key_id.empty() && !key->secret.empty()) return *key;
  return fail(Errc::kPermissionDenied,
              fmt::format("S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY: set both in the "
                          "environment, or both in {}",
                          role.keys_file));
}

Result<void> add_access(S3Options& options, const std::atomic<bool>& stop) {
  std::string path = from_environment("LIGNUM_BACKUP_ENV");
  if (path.empty()) path = "/etc/lignum/backup.env";
  auto read = read_variables(path);
  if (!read && !access_key_in(from_environment)) return std::unexpected(read.error());
  Variables file = std::move(read).value_or(Variables());
  TRY(add_server(options, file));
  const RoleOptions role{.variable = {},
                         .region = options.region,
                         .authorities = options.authorities,
                         .keys_file = path};
  options.credentials = [role, &stop] { return find_s3_credentials(role, stop); };
  return {};
}

Result<S3Options> parse_s3_url(std::string_view url) {
  url.remove_prefix(kS3Scheme.size());
  while (url.ends_with('/')) url.remove_suffix(1);
  const std::size_t slash = std::min(url.find('/'), url.size());
  const std::string path = std::string(url.substr(slash)) + "/";
  // Stores and versions of libcurl do not agree on how other characters are signed. The URL is not
  // quoted: it may have a secret in it.
  if (slash == 0 || !has_only(url, "-_./") || path.contains("//") || path.contains("/./") ||
      path.contains("/../")) {
    return fail(Errc::kInvalidArgument,
                "expected s3://BUCKET/PATH with only letters, digits, '-', '_' and '.'. Set "
                "credentials and the endpoint in the AWS_* variables");
  }
  S3Options options;
  options.bucket = url.substr(0, slash);
  options.prefix = path.substr(1);
  return options;
}

Result<std::unique_ptr<ObjectStore>> open_by_scheme(const std::string& url,
                                                    const std::atomic<bool>& stop) {
  if (url.starts_with(kS3Scheme)) {
    TRY_ASSIGN(options, parse_s3_url(url));
    TRY(add_access(options, stop));
    return open_s3_store(std::move(options), stop);
  }
  const std::string path = url.starts_with(kFileScheme) ? url.substr(kFileScheme.size()) : url;
  std::error_code error;
  if (std::filesystem::is_directory(path, error)) return std::make_unique<DirectoryStore>(path);
  if (error == std::errc::permission_denied) {
    return fail(Errc::kPermissionDenied, fmt::format("{}: {}", path, error.message()));
  }
  return fail(Errc::kNotFound,
              fmt::format("{} is not a directory; create it, or mount its disk", path));
}

}  // namespace

Result<void> check_store_url(const std::string& url) {
  if (url.starts_with(kS3Scheme)) {
    TRY(parse_s3_url(url));
    return {};
  }
  if (!url.empty() && (url.starts_with(kFileScheme) || !url.contains("://"))) return {};
  return fail(Errc::kInvalidArgument,
              "expected a directory, such as /mnt/backup, or s3://BUCKET/PATH");
}

Result<std::unique_ptr<ObjectStore>> open_store(const std::string& url,
                                                const std::atomic<bool>& stop) {
  TRY(check_store_url(url));
  TRY_ASSIGN(store, open_by_scheme(url, stop));
  store->open_other = [&stop](const std::string& other) { return open_store(other, stop); };
  return store;
}

}  // namespace lignum::storage
