#pragma once

// Parses JSON request bodies under a memory budget, with accessors for the Loki and OTLP decoders.

#include <boost/json/memory_resource.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "storage/parse/json_members.h"

namespace lignum::server::http {

// A parsed JSON request body.
class JsonBody {
 public:
  // Deeper objects and arrays become strings with their text.
  static constexpr std::size_t kDepthMax = 256;

  // kInvalidArgument if `text` is not a JSON object, or an object in it repeats a name that must be
  // `unique`. Of other members with one name, the last counts. The memory of the result is charged
  // to `meter` while the result lives. If the meter refuses the charge, its error is returned.
  [[nodiscard]] static Result<JsonBody> parse(
      std::string_view text, net::MemoryMeter& meter,
      storage::UniqueNames unique = storage::UniqueNames::kAll);

  // Always an object.
  [[nodiscard]] const boost::json::value& root() const { return *root_; }

 private:
  class Memory;
  JsonBody(std::shared_ptr<Memory> memory, std::shared_ptr<const boost::json::value> root);

  // The value is destroyed before its memory.
  std::shared_ptr<Memory> memory_;
  std::shared_ptr<const boost::json::value> root_;
};

// Returns the first of the named members that the object has, or null.
[[nodiscard]] const boost::json::value* find_member(const boost::json::value& object,
                                                    std::initializer_list<std::string_view> names);

// Loki and OTLP requests nest their records in arrays inside wrapper objects. This is one such
// array, for example "logRecords"; its elements are called parts.
struct PartList {
  // The elements. Empty if the object does not have the array.
  std::span<const boost::json::value> parts = {};
  // Describes unrecognized members of the object that may hold records. Empty if there are none.
  std::string error_message = {};
  // The number of records that those members may hold.
  std::uint64_t lost = 0;
};
// Finds the array in `object`. `names` are its accepted names, and `others` the known sibling
// members. `where` names the array that contains the object, and is empty for the root.
//
// If the array is present, unknown siblings that are not arrays are ignored, because newer versions
// of a format add members.
[[nodiscard]] PartList part_list(const boost::json::value& object, std::string_view where,
                                 std::initializer_list<std::string_view> names,
                                 std::initializer_list<std::string_view> others);

// True for an object whose members are all among `names`.
[[nodiscard]] bool has_only(const boost::json::value& object,
                            std::initializer_list<std::string_view> names);
// Returns a string verbatim, and any other value as compact JSON.
[[nodiscard]] std::string text_of(const boost::json::value& value);
// Reads an integer, or a string that contains one. Returns nothing for other values and for a null
// pointer.
[[nodiscard]] std::optional<std::int64_t> integer_of(const boost::json::value* value);

// A timestamp, nominally in nanoseconds since the epoch. Other units and dates are accepted too,
// because hand-written requests use them. 0 and null mean no timestamp.
struct PushTime {
  std::optional<std::int64_t> ns = std::nullopt;
  // The original text, if it could not be parsed.
  std::string unknown = {};
};
[[nodiscard]] PushTime time_of(const boost::json::value* value);

}  // namespace lignum::server::http
