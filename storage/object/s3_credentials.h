#pragma once

// Obtains the credentials that sign S3 requests: an access key, or the temporary key of an IAM
// role. docs/operating/backup.md describes the variables, which are those of the AWS SDKs.

#include <atomic>
#include <optional>
#include <string>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::storage {

struct S3Credentials {
  std::string key_id;
  std::string secret;
  // Only for temporary credentials.
  std::string session_token;
  // Known only for those of a role.
  std::optional<WallTime> expires{};
  friend bool operator==(const S3Credentials&, const S3Credentials&) = default;
};

struct RoleOptions {
  // Returns the value of a variable such as AWS_ROLE_ARN, or an empty string.
  CopyableFunction<std::string(const char*)> variable;
  // As in S3Options.
  std::string region;
  std::string authorities;
  // The file that can hold an access key instead. For messages.
  std::string keys_file;
};

// Asks the first source that is configured: web identity, the container endpoint, or else the
// instance metadata service (IMDSv2). If it fails, no other is tried, because that would silently
// change the identity.
//
// Blocks for up to 30 s, on any thread, after curl_global_init(). Fails with kUnavailable if
// another attempt may succeed, with kCancelled once `stop` is true, and otherwise with
// kPermissionDenied. A caller therefore cannot mistake a failure for a missing object.
[[nodiscard]] Result<S3Credentials> fetch_role_credentials(const RoleOptions& options,
                                                           const std::atomic<bool>& stop);

}  // namespace lignum::storage
