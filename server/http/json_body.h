#pragma once

// The JSON in the body of a request, and functions to read it.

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

namespace lignum::server::http {

class JsonBody {
 public:
  static constexpr std::size_t kDepthMax = 256;

  // kInvalidArgument if `text` is not a JSON object, or an object in it has a member twice.
  // `meter` is charged while the result lives; fails as MemoryMeter::add().
  [[nodiscard]] static Result<JsonBody> parse(std::string_view text, net::MemoryMeter& meter);

  // An object.
  [[nodiscard]] const boost::json::value& root() const { return *root_; }

 private:
  class Memory;
  JsonBody(std::shared_ptr<Memory> memory, std::shared_ptr<const boost::json::value> root);

  // The value is destroyed before its memory.
  std::shared_ptr<Memory> memory_;
  std::shared_ptr<const boost::json::value> root_;
};

// The member with the first of these names that the object has; null if it has none.
[[nodiscard]] const boost::json::value* find_member(const boost::json::value& object,
                                                    std::initializer_list<std::string_view> names);

// The array inside a wrapper object, such as "logRecords": the next level of a request.
struct PartList {
  // Empty if the object does not have it.
  std::span<const boost::json::value> parts = {};
  // Describes members of the object that are not understood and may hold records. Empty if none.
  std::string error_message = {};
  // How many records they may hold.
  std::uint64_t lost = 0;
};
// `names` are those of the list; members named `others` may stand beside it. `where` names the list
// that has the object, and is empty for the request itself.
//
// Another member is ignored if it stands beside the list and is no list itself: new versions of a
// format add members.
[[nodiscard]] PartList part_list(const boost::json::value& object, std::string_view where,
                                 std::initializer_list<std::string_view> names,
                                 std::initializer_list<std::string_view> others);

// True for an object without other members than these.
[[nodiscard]] bool has_only(const boost::json::value& object,
                            std::initializer_list<std::string_view> names);
// A string as it is, other values as compact JSON.
[[nodiscard]] std::string text_of(const boost::json::value& value);
// A whole number, or a string with one. Nothing for other values, also for null pointers.
[[nodiscard]] std::optional<std::int64_t> integer_of(const boost::json::value* value);

// A time that should be nanoseconds since 1970. Other units and dates are understood, too, because
// people write them. 0 and null are no time.
struct PushTime {
  std::optional<std::int64_t> ns = std::nullopt;
  // What was sent, if it is not understood.
  std::string unknown = {};
};
[[nodiscard]] PushTime time_of(const boost::json::value* value);

}  // namespace lignum::server::http
