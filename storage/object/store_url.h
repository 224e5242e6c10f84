#pragma once

// From what an operator writes to a store: "/mnt/backup", "file:///mnt/backup", "s3://BUCKET/PATH".

#include <atomic>
#include <memory>
#include <string>

#include "raft/base/error.h"
#include "storage/object/object_store.h"

namespace lignum::storage {

// Checks the form only. kInvalidArgument says what is valid.
[[nodiscard]] Result<void> check_store_url(const std::string& url);

// Opens the store. kNotFound if there is no such directory or bucket. `stop` is as for
// open_s3_store().
//
// For S3 it reads the variables AWS_*: from the environment, else from the file that
// LIGNUM_BACKUP_ENV names, by default /etc/lignum/backup.env. kPermissionDenied if there are no
// credentials, or if everybody can read that file. No thread may change the environment meanwhile.
[[nodiscard]] Result<std::unique_ptr<ObjectStore>> open_store(const std::string& url,
                                                              const std::atomic<bool>& stop);

}  // namespace lignum::storage
