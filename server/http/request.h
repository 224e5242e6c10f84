#pragma once

// A parsed HTTP request as the handlers see it, with parameter access and body decompression. The
// connection is not part of it.

#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"

namespace lignum::server::http {

struct Request {
  std::string method;
  // "/v1/streams/a%20b" has the segments v1, streams and "a b".
  std::vector<std::string> path;
  std::vector<std::pair<std::string, std::string>> parameters;
  // Names are lowercase.
  std::vector<std::pair<std::string, std::string>> headers;
  std::string body;

  // Empty if the request has no such header. `name` must be lowercase.
  [[nodiscard]] std::string_view header(std::string_view name) const;
  // The Content-Type in lowercase, without parameters such as charset. Empty if there is none.
  [[nodiscard]] std::string media_type() const;
  // The codings in all headers named `name`, in lowercase and in the order in which the client
  // applied them. "identity" and "chunked" are omitted.
  [[nodiscard]] std::vector<std::string> codings(std::string_view name) const;
  // The last value of a parameter.
  [[nodiscard]] std::optional<std::string> parameter(std::string_view name) const;
  // Reads a boolean parameter; one without a value is true. kInvalidArgument for other values.
  [[nodiscard]] Result<bool> flag(std::string_view name, bool otherwise = false) const;
  // Reads an unsigned integer parameter. kInvalidArgument for other values.
  [[nodiscard]] Result<std::optional<std::uint64_t>> number(std::string_view name) const;
  // Fails with kInvalidArgument for an unknown parameter, which would otherwise be silently
  // ignored.
  [[nodiscard]] Result<void> check_parameters(std::initializer_list<std::string_view> known) const;
};

// Sets the path and parameters. Characters that should be escaped are accepted unescaped, because
// users type them. kInvalidArgument for an invalid escape.
[[nodiscard]] Result<void> set_target(Request& request, std::string_view target);

// The body of a request without its Content-Encoding.
class Content {
 public:
  // `memory` outlives this object, and is charged for the decompressed body.
  explicit Content(net::MemoryMeter& memory) : charge_(memory) {}

  // Returns the decompressed body, which is valid while both this object and the request exist.
  // kUnsupportedMedia for an unknown Content-Encoding or Transfer-Encoding, kTooLarge above
  // `bytes_max`, kInvalidArgument for corrupt data. Also fails like MemoryMeter::add().
  [[nodiscard]] Result<std::string_view> decode(const Request& request, std::size_t bytes_max);

 private:
  net::MemoryCharge charge_;
  std::vector<std::byte> bytes_;
};

// Returns the bytes to reserve in the node's memory pool for a write request, before its body of
// `body_bytes` is read. The estimate includes the decoded size of typical records; otherwise bodies
// could fill a user's share of the pool, and none of them could be decoded. `limit` is the largest
// reservation that the pool allows.
[[nodiscard]] std::size_t memory_estimate(const Request& request, std::size_t body_bytes,
                                          std::size_t limit);

}  // namespace lignum::server::http
