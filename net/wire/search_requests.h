#pragma once

// Identifies search requests. Only searches use the search pool and can be cancelled.

#include "net/proto/client.pb.h"

namespace lignum::net {

// Returns the read in a read request or a bulk read; an empty one for other requests.
[[nodiscard]] inline const wire::ReadRequest& read_in(const wire::Request& request) {
  return request.has_bulk() ? request.bulk().read() : request.read();
}

// True for a read or bulk read with a query or a count.
[[nodiscard]] inline bool is_search(const wire::Request& request) {
  const wire::ReadRequest& read = read_in(request);
  return !read.query().empty() || read.has_count() || read.has_count_more();
}

}  // namespace lignum::net
