#pragma once

// Opens an ObjectStore from its URL: "/mnt/backup", "file:///mnt/backup" or "s3://BUCKET/PATH". An
// ObjectStore is the place that holds backups; the backup and restore commands name it by such a
// URL.

#include <atomic>
#include <memory>
#include <string>

#include "raft/base/error.h"
#include "storage/object/object_store.h"

namespace lignum::storage {

// Checks only the syntax. kInvalidArgument describes the valid forms.
[[nodiscard]] Result<void> check_store_url(const std::string& url);

// Opens the store. kNotFound if there is no such directory or bucket. Setting `stop` cancels S3
// requests; it must outlive the store.
//
// S3 uses AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or else an IAM role (s3_credentials.h).
// These and the other variables of docs/operating/backup.md come from the environment, or else from
// NAME=VALUE lines in the file that LIGNUM_BACKUP_ENV names, by default /etc/lignum/backup.env.
// kPermissionDenied if there are no credentials, or if that file is world-readable. No thread may
// change the environment while the store is in use.
[[nodiscard]] Result<std::unique_ptr<ObjectStore>> open_store(const std::string& url,
                                                              const std::atomic<bool>& stop);

}  // namespace lignum::storage
