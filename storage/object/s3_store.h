#pragma once

// An ObjectStore (object_store.h) that keeps backups in Amazon S3 or an S3-compatible server.
// open_store() creates one for an s3:// URL.

#include <atomic>
#include <memory>
#include <string>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/object/object_store.h"
#include "storage/object/s3_credentials.h"

namespace lignum::storage {

struct S3Options {
  std::string bucket;
  // Prepended to every object name. Empty, or a path that ends with "/".
  std::string prefix;
  // "https://host:port". If empty, Amazon's endpoint for `region` is used.
  std::string endpoint;
  // The bucket is prepended to the host name of `endpoint`, and not to the path.
  bool virtual_hosted = false;
  std::string region;
  // Called for the first request, before the last result expires, and if the store refuses it. Must
  // be thread-safe. Fails as fetch_role_credentials() does.
  CopyableFunction<Result<S3Credentials>()> credentials;
  // A PEM file with the trusted CA certificates. Empty: libcurl's default, if it has one.
  std::string authorities;
};

// Opens a store in a bucket of Amazon S3, or of another server with its protocol. Makes one
// request, so a missing bucket (kNotFound) and wrong credentials (kPermissionDenied) are reported
// here.
//
// Requests are signed by libcurl (Signature Version 4). One that gets no reply, or a reply that
// says to try again, is repeated for about half a minute; then it fails with kUnavailable. When
// `stop` becomes true, requests end with kCancelled within a second. `stop` must outlive the store.
[[nodiscard]] Result<std::unique_ptr<ObjectStore>> open_s3_store(S3Options options,
                                                                 const std::atomic<bool>& stop);

}  // namespace lignum::storage
