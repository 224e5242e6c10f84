#include "server/http/json_body.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/error.hpp>
#include <boost/json/memory_resource.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse_options.hpp>
#include <boost/json/parser.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <initializer_list>
#include <limits>
#include <memory>
#include <new>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/parse/json_members.h"
#include "storage/query/json_normalization.h"
#include "storage/text/json_scanner.h"
#include "storage/text/time_parser.h"
#include "storage/text/utf8.h"

namespace lignum::server::http {

namespace json = boost::json;

// Charges each allocation to the request.
class JsonBody::Memory final : public json::memory_resource {
 public:
  explicit Memory(net::MemoryMeter& meter) : charge_(meter) {}

 private:
  static constexpr std::size_t kMallocHeaderBytes = 16;

  // Values of Boost.JSON need no more than the usual alignment.
  void* do_allocate(std::size_t bytes, std::size_t /*alignment*/) override {
    if (!charge_.add(kMallocHeaderBytes + bytes)) throw std::bad_alloc();
    return ::operator new(bytes);
  }
  void do_deallocate(void* memory, std::size_t bytes, std::size_t /*alignment*/) override {
    ::operator delete(memory);
    const std::size_t freed = std::min(charge_.bytes(), kMallocHeaderBytes + bytes);
    static_cast<void>(charge_.set(charge_.bytes() - freed));
  }
  [[nodiscard]] bool do_is_equal(const json::memory_resource& other) const noexcept override {
    return this == &other;
  }

  net::MemoryCharge charge_;
};

namespace {

// The most memory that the names of nested objects take in check_names_once(), or the copies of
// one name or string in a decoder.
std::size_t reading_bytes(const json::value& value) {
  constexpr std::size_t kNameBytes = 80;
  constexpr std::size_t kCopies = 3;
  if (const json::string* const text = value.if_string()) return kCopies * text->size();
  std::size_t names = 0;
  std::size_t largest = 0;
  if (const json::array* const array = value.if_array()) {
    for (const json::value& each : *array) largest = std::max(largest, reading_bytes(each));
  } else if (const json::object* const object = value.if_object()) {
    for (const auto& member : *object) {
      names += kNameBytes + kCopies * member.key().size();
      largest = std::max(largest, reading_bytes(member.value()));
    }
  }
  return names + largest;
}

}  // namespace

JsonBody::JsonBody(std::shared_ptr<Memory> memory, std::shared_ptr<const json::value> root)
    : memory_(std::move(memory)), root_(std::move(root)) {}

Result<JsonBody> JsonBody::parse(std::string_view text, net::MemoryMeter& meter,
                                 storage::UniqueNames unique) {
  auto memory = std::make_shared<Memory>(meter);
  try {
    json::parse_options options;
    options.allow_invalid_utf8 = true;
    options.max_depth = kDepthMax;
    // The parser's own memory counts, too.
    json::parser parser(memory.get(), options);
    boost::system::error_code error;
    const auto read = [&] {
      parser.reset(memory.get());
      parser.write(text.data(), text.size(), error);
    };
    read();
    // A sender discards a refused request, so one odd value must not cost all its records.
    std::string rewritten;
    net::MemoryCharge charge(meter);
    if (error && text.contains("\\u")) {
      TRY(charge.add(3 * text.size()));
      if (auto escaped = with_lone_surrogates_escaped(text)) {
        text = rewritten = *std::move(escaped);
        read();
      }
    }
    if (error == json::error::too_deep) {
      // An escape takes up to six bytes, in a string that grows by doubling.
      TRY(charge.add(12 * text.size()));
      text = rewritten = query::with_excess_quoted(text, kDepthMax);
      read();
    }
    if (error) return fail(Errc::kInvalidArgument, "the body is not JSON: " + error.message());
    auto root = std::make_shared<const json::value>(parser.release());
    if (!root->is_object()) return fail(Errc::kInvalidArgument, "the body is not a JSON object");
    TRY(meter.scratch(reading_bytes(*root)));
    // The parser has kept only the last one.
    TRY(storage::check_names_once(text, unique));
    return JsonBody(std::move(memory), std::move(root));
  } catch (const std::exception&) {
    TRY(meter.check());
    return fail(Errc::kTooLarge, "the JSON is too large; send fewer records in one request");
  }
}

const json::value* find_member(const json::value& object,
                               std::initializer_list<std::string_view> names) {
  const json::object* members = object.if_object();
  if (members == nullptr) return nullptr;
  for (const std::string_view name : names) {
    if (const json::value* found = members->if_contains({name.data(), name.size()})) return found;
  }
  return nullptr;
}

PartList part_list(const json::value& object, std::string_view where,
                   std::initializer_list<std::string_view> names,
                   std::initializer_list<std::string_view> others) {
  constexpr std::size_t kShownBytesMax = 256;
  const json::object* const members = object.if_object();
  if (members == nullptr) {
    return {.error_message = fmt::format("an element of '{}' is not an object", where), .lost = 1};
  }
  const json::value* const list = find_member(object, names);
  const bool has_list = list != nullptr && list->is_array();
  if (list != nullptr && !has_list && !list->is_null()) {
    return {.error_message = fmt::format("'{}' is not a list", *names.begin()), .lost = 1};
  }
  PartList found;
  if (has_list) found.parts = list->get_array();
  for (const auto& member : *members) {
    const std::string_view name(member.key().data(), member.key().size());
    const json::array* const more = member.value().if_array();
    const bool known = &member.value() == list || std::ranges::find(others, name) != others.end();
    if (known || (has_list && more == nullptr)) continue;
    found.lost += more == nullptr ? 1 : more->size();
    if (!found.error_message.empty()) continue;
    const std::string location = where.empty() ? "" : fmt::format(" in '{}'", where);
    found.error_message =
        fmt::format("'{}'{} is unknown; records are expected in '{}'",
                    name.substr(0, utf8_boundary(name, kShownBytesMax)), location, *names.begin());
  }
  return found;
}

bool has_only(const json::value& object, std::initializer_list<std::string_view> names) {
  const json::object* const members = object.if_object();
  return members != nullptr && std::ranges::all_of(*members, [&](const auto& member) {
           const std::string_view name(member.key().data(), member.key().size());
           return std::ranges::find(names, name) != names.end();
         });
}

std::string text_of(const json::value& value) {
  if (const json::string* text = value.if_string()) return {text->data(), text->size()};
  // Boost writes 1.5 as 1.5E0.
  if (const double* number = value.if_double()) return fmt::format("{}", *number);
  return json::serialize(value);
}

std::optional<std::int64_t> integer_of(const json::value* value) {
  if (value == nullptr) return std::nullopt;
  if (const std::int64_t* number = value->if_int64()) return *number;
  if (const std::uint64_t* number = value->if_uint64()) {
    return static_cast<std::int64_t>(
        std::min<std::uint64_t>(*number, std::numeric_limits<std::int64_t>::max()));
  }
  // JavaScript writes large numbers as 1.7e21.
  constexpr double kMax = 9.2e18;
  if (const double* number = value->if_double()) {
    return static_cast<std::int64_t>(std::clamp(*number, -kMax, kMax));
  }
  const json::string* text = value->if_string();
  if (text == nullptr) return std::nullopt;
  std::int64_t number = 0;
  const char* const end = text->data() + text->size();
  const auto [rest, error] = std::from_chars(text->data(), end, number);
  return error == std::errc{} && rest == end ? std::optional(number) : std::nullopt;
}

PushTime time_of(const json::value* value) {
  if (value == nullptr || value->is_null()) return {};
  const auto number = integer_of(value);
  if (number == 0) return {};
  // Other units are parsed as a double, which lacks the precision for nanoseconds.
  constexpr std::int64_t kMinNs = 100'000'000'000'000'000;
  if (number >= kMinNs) return {.ns = number};
  std::string text = number ? std::to_string(*number) : text_of(*value);
  // Only dates without a year depend on the current time.
  const auto time = storage::read_time(text, WallTime());
  constexpr std::int64_t kNsPerUs = 1'000;
  if (time && to_micros(*time) < std::numeric_limits<std::int64_t>::max() / kNsPerUs) {
    return {.ns = to_micros(*time) * kNsPerUs};
  }
  return {.unknown = std::move(text)};
}

}  // namespace lignum::server::http
