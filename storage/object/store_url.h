#pragma once

// Opens an ObjectStore from its URL: "/mnt/backup", "file:///mnt/backup" or "s3://BUCKET/PATH".

#include <atomic>
#include <memory>
#include <string>

#include "raft/base/error.h"
#include "storage/object/object_store.h"

namespace lignum::storage {

// Checks only the syntax. kInvalidArgument describes the valid forms.
[[nodiscard]] Result<void> check_store_url(const std::string& url);

// Opens the store. kNotFound if there is no such directory or bucket. `stop` is as for
// open_s3_store().
//
// For S3 it reads the variables AWS_*: from the environment, else from the file that
// LIGNUM_BACKUP_ENV names, by default /etc/lignum/backup.env. kPermissionDenied if there are no
// credentials, or if that file is world-readable. No thread may change the environment meanwhile.
[[nodiscard]] Result<std::unique_ptr<ObjectStore>> open_store(const std::string& url,
                                                              const std::atomic<bool>& stop);

}  // namespace lignum::storage
