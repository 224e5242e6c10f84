#pragma once

// An HTTP request without its connection.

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
  // Names in lower case.
  std::vector<std::pair<std::string, std::string>> headers;
  std::string body;

  // Empty if the request has no such header. `name` is in lower case.
  [[nodiscard]] std::string_view header(std::string_view name) const;
  // The Content-Type in lower case, without parameters such as charset. Empty if there is none.
  [[nodiscard]] std::string media_type() const;
  // The codings in all headers named `name`, in lower case and in the order in which the client
  // applied them. "identity" and "chunked" are left out.
  [[nodiscard]] std::vector<std::string> codings(std::string_view name) const;
  // The last value of a parameter.
  [[nodiscard]] std::optional<std::string> parameter(std::string_view name) const;
  // A parameter that is true or false; without a value it is true. kInvalidArgument for others.
  [[nodiscard]] Result<bool> flag(std::string_view name, bool otherwise = false) const;
  // A whole number. kInvalidArgument for other texts.
  [[nodiscard]] Result<std::optional<std::uint64_t>> number(std::string_view name) const;
  // kInvalidArgument if there is another parameter: it would have no effect.
  [[nodiscard]] Result<void> check_parameters(std::initializer_list<std::string_view> known) const;
};

// Sets path and parameters. Characters that should be escaped are taken as they are, because people
// type them. kInvalidArgument for a broken escape.
[[nodiscard]] Result<void> set_target(Request& request, std::string_view target);

// The body of a request without its Content-Encoding.
class Content {
 public:
  // `memory` outlives this object, and is charged for the decompressed body.
  explicit Content(net::MemoryMeter& memory) : charge_(memory) {}

  // Returns the body, decompressed. It is valid as long as both this object and the request.
  // kUnsupported for an unknown Content-Encoding or Transfer-Encoding, kTooLarge above `bytes_max`,
  // kInvalidArgument for damaged data. Also fails as MemoryMeter::add().
  [[nodiscard]] Result<std::string_view> decode(const Request& request, std::size_t bytes_max);

 private:
  net::MemoryCharge charge_;
  std::vector<std::byte> bytes_;
};

// The memory to acquire for a write before its body of `body_bytes` is read. It includes what
// ordinary records need when they are unpacked. Otherwise bodies could fill a user's share of the
// pool, and none of them could be unpacked. `limit` is the largest grant of the pool.
[[nodiscard]] std::size_t memory_estimate(const Request& request, std::size_t body_bytes,
                                          std::size_t limit);

}  // namespace lignum::server::http
