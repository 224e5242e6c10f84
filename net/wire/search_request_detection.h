#pragma once

// Tells clients and servers whether a request is a search: a read that filters records with a
// query, or counts them. Only searches run on the node's search threads.

#include "net/proto/client.pb.h"

namespace lignum::net {

// Returns the ReadRequest inside a read or a bulk read (a read of many shards in one request).
// Returns an empty ReadRequest for other requests.
[[nodiscard]] inline const wire::ReadRequest& read_in(const wire::Request& request) {
  return request.has_bulk() ? request.bulk().read() : request.read();
}

// True if the node is asked to send counts, or the state of a pipeline, instead of records.
[[nodiscard]] inline bool is_count(const wire::ReadRequest& read) {
  return read.has_count() || read.has_aggregate();
}

// True for a read or bulk read with a query or a count.
[[nodiscard]] inline bool is_search(const wire::Request& request) {
  const wire::ReadRequest& read = read_in(request);
  return !read.query().empty() || is_count(read);
}

}  // namespace lignum::net
