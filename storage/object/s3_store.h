#pragma once

// An ObjectStore (object_store.h) that keeps backups in Amazon S3 or an S3-compatible server.
// open_store() creates one for an s3:// URL.

#include <atomic>
#include <memory>
#include <string>

#include "raft/base/error.h"
#include "storage/object/object_store.h"

namespace lignum::storage {

struct S3Options {
  std::string bucket;
  // Prepended to every object name. Empty, or a path that ends with "/".
  std::string prefix;
  // "https://host:port". If empty, Amazon's endpoint for `region` is used.
  std::string endpoint;
  std::string region;
  std::string key_id;
  std::string secret;
  // For temporary credentials. May be empty.
  std::string session_token;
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
