#include "storage/parse/field_mapping.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "raft/base/time.h"
#include "storage/format/level.h"
#include "storage/parse/json_members.h"
#include "storage/parse/level_parser.h"
#include "storage/parse/line_parser.h"
#include "storage/text/encoding.h"
#include "storage/text/time_parser.h"

namespace lignum::storage {

namespace {

// Names that loggers use, in order of preference.
constexpr std::array<std::string_view, 15> kMessages = {
    "message",  "msg",  "MESSAGE",         "Message",     "short_message",
    "@message", "@m",   "RenderedMessage", "textPayload", "log",
    "body",     "Body", "event",           "@mt",         "MessageTemplate"};
// A number in one of the first three uses the OpenTelemetry scale.
constexpr std::array<std::string_view, 23> kLevels = {"severityNumber",
                                                      "SeverityNumber",
                                                      "severity_number",
                                                      "level",
                                                      "Level",
                                                      "lvl",
                                                      "severity",
                                                      "Severity",
                                                      "log.level",
                                                      "levelname",
                                                      "level_name",
                                                      "loglevel",
                                                      "log_level",
                                                      "logLevel",
                                                      "LogLevel",
                                                      "@level",
                                                      "@l",
                                                      "severityText",
                                                      "SeverityText",
                                                      "severity_text",
                                                      "PRIORITY",
                                                      "levelno",
                                                      "LEVEL"};
constexpr std::array<std::string_view, 14> kTimes = {
    "time",         "timestamp",           "@timestamp", "ts",
    "@t",           "Timestamp",           "eventTime",  "event_time",
    "timeUnixNano", "time_unix_nano",      "asctime",    "timeMillis",
    "datetime",     "__REALTIME_TIMESTAMP"};
// Names that often mean something else, so an unrecognized value causes no warning.
constexpr std::array<std::string_view, 2> kVagueLevels = {"log", "s"};
constexpr std::array<std::string_view, 5> kVagueTimes = {"instant", "date", "t", "created",
                                                         "observedTimeUnixNano"};

using Role = MemberRole;
struct Usual {
  Role role = Role::kMessage;
  // Lower is preferred.
  std::size_t rank = 0;
  bool vague = false;
};
using UsualNames = std::unordered_multimap<std::string_view, Usual>;

const UsualNames& usual_names() {
  static const UsualNames kNames = [] {
    UsualNames names;
    const auto add = [&names](std::span<const std::string_view> list, Role role, bool vague) {
      const std::size_t first = vague ? 100 : 1;
      for (std::size_t i = 0; i < list.size(); ++i) {
        names.insert({list[i], {.role = role, .rank = first + i, .vague = vague}});
      }
    };
    add(kMessages, Role::kMessage, false);
    add(kLevels, Role::kLevel, false);
    add(kTimes, Role::kTime, false);
    add(kVagueLevels, Role::kLevel, true);
    add(kVagueTimes, Role::kTime, true);
    return names;
  }();
  return kNames;
}

// Rules out most names by their length and their first and last byte, which is faster than hashing.
bool may_be_usual(std::string_view name) {
  constexpr std::size_t kSlots = 2048;
  static constexpr auto kSlotOf = [](std::string_view text) {
    return (131 * text.size() + 29 * static_cast<std::size_t>(text.front()) +
            static_cast<std::size_t>(text.back())) %
           kSlots;
  };
  static const auto kUsed = [] {
    std::array<bool, kSlots> used{};
    for (const auto& usual : usual_names()) used[kSlotOf(usual.first)] = true;
    return used;
  }();
  return !name.empty() && kUsed[kSlotOf(name)];
}

struct Candidate {
  std::size_t rank = 0;
  std::size_t member = 0;
  bool vague = false;
  friend auto operator<=>(const Candidate&, const Candidate&) = default;
};

// The members of a value that is an object. Values of logfmt may only look like one.
std::vector<JsonMember> parts_of(const JsonMember& member) {
  return checked_members(member.written).value_or(std::vector<JsonMember>());
}

class RoleResolver {
 public:
  RoleResolver(std::span<const JsonMember> members, const FieldMappingOptions& options)
      : members_(members), options_(options) {}

  std::optional<std::size_t> find_message() {
    collect();
    for (const Candidate& candidate : candidates_.at(index(Role::kMessage))) {
      if (is_message(members_[candidate.member])) return candidate.member;
    }
    return std::nullopt;
  }

  FieldMapping find() {
    roles_.message = find_message();
    for (const Candidate& candidate : candidates_.at(index(Role::kTime))) {
      const JsonMember& member = members_[candidate.member];
      roles_.time = time_of(member);
      if (roles_.time) roles_.time_member = candidate.member;
      if (roles_.time) break;
      if (!candidate.vague && member.written != "null")
        mapping_warning(MappingWarning::Kind::kTime, member);
    }
    if (roles_.time) roles_.mapping_warning.reset();
    find_level();
    return std::move(roles_);
  }

 private:
  static std::size_t index(Role role) { return static_cast<std::size_t>(role); }

  void collect() {
    for (std::size_t i = 0; i < members_.size(); ++i) {
      const std::string_view name = members_[i].name;
      const auto named = [&](Role role, const std::optional<std::string>& wanted) {
        if (name == wanted) candidates_.at(index(role)).push_back({.rank = 0, .member = i});
      };
      named(Role::kMessage, options_.message);
      named(Role::kLevel, options_.level);
      named(Role::kTime, options_.time);
      if (!may_be_usual(name)) continue;
      const auto [begin, end] = usual_names().equal_range(name);
      for (auto at = begin; at != end; ++at) {
        const Usual& usual = at->second;
        candidates_.at(index(usual.role))
            .push_back({.rank = usual.rank, .member = i, .vague = usual.vague});
      }
    }
    // Trying a candidate can scan all members, so an object that repeats a name would otherwise
    // take quadratic time.
    constexpr std::size_t kCandidatesMax = 32;
    for (auto& list : candidates_) {
      std::ranges::sort(list);
      if (list.size() > kCandidatesMax) list.resize(kCandidatesMax);
    }
  }

  void find_level() {
    std::optional<MappingWarning> earlier = std::exchange(roles_.mapping_warning, std::nullopt);
    for (const Candidate& candidate : candidates_.at(index(Role::kLevel))) {
      const JsonMember& member = members_[candidate.member];
      // Another role has it already.
      if (candidate.member == roles_.message || candidate.member == roles_.time_member) continue;
      roles_.level = candidate.vague ? vague_level(member) : level_of(member);
      if (!roles_.level) continue;
      if (member.name != "log") roles_.level_member = candidate.member;
      break;
    }
    // Serilog omits the level Information.
    if (!roles_.level && !roles_.mapping_warning && has("@t") && (has("@m") || has("@mt"))) {
      roles_.level = Level::kInfo;
    }
    if (roles_.level || !roles_.mapping_warning) roles_.mapping_warning = std::move(earlier);
  }

  [[nodiscard]] bool has(std::string_view name) const {
    return std::ranges::find(members_, name, &JsonMember::name) != members_.end();
  }

  static bool is_message(const JsonMember& member) {
    if (member.written == "null") return false;
    // In the Elastic Common Schema "log" is an object, and elsewhere "event" may be one.
    return member.is_text() || (member.name != "log" && member.name != "event");
  }

  [[nodiscard]] std::optional<WallTime> time_of(const JsonMember& member) const {
    if (!member.written.starts_with('{')) return read_time(member.text(), options_.now);
    // MongoDB: {"$date":"..."}; log4j: {"epochSecond":1,"nanoOfSecond":1}.
    std::optional<WallTime> time;
    for (const JsonMember& part : parts_of(member)) {
      if (part.name == "$date" || part.name == "epochSecond") {
        time = read_time(part.text(), options_.now);
      }
      if (part.name == "nanoOfSecond" && time)
        *time += Duration(parse_integer<int>(part.written).value_or(0) / 1000);
    }
    return time;
  }

  std::optional<Level> level_of(const JsonMember& member) {
    if (member.written == "null") return std::nullopt;
    const std::string text = without_colors(member.text());
    const std::string_view word = strip(text, " ");
    std::optional<Level> level;
    if (const auto number = parse_integer<int>(word)) {
      const auto scale = scale_of(member, *number);
      if (!scale) mapping_warning(MappingWarning::Kind::kScale, member);
      if (!scale) return std::nullopt;
      level = level_from_number(*number, *scale);
    } else {
      level = level_from_word(word);
    }
    if (!level) mapping_warning(MappingWarning::Kind::kLevel, member);
    return level;
  }

  // {"log":{"level":"error"}} of Elasticsearch's schema, and "s":"E" of MongoDB.
  [[nodiscard]] std::optional<Level> vague_level(const JsonMember& member) const {
    if (member.name == "s") {
      return has("t") && has("ctx") ? level_from_word(member.text()) : std::nullopt;
    }
    if (!member.written.starts_with('{')) return std::nullopt;
    for (const JsonMember& part : parts_of(member)) {
      if (part.name == "level") return level_from_word(part.text());
    }
    return std::nullopt;
  }

  // Infers the scale of a numeric level. Empty if it is ambiguous.
  [[nodiscard]] std::optional<LevelScale> scale_of(const JsonMember& member, int number) const {
    if (options_.scale) return options_.scale;
    const auto* const named = std::ranges::find(kLevels, member.name);
    if (named < kLevels.begin() + 3) return LevelScale::kOtel;
    if (member.name == "PRIORITY" || has("__REALTIME_TIMESTAMP")) return LevelScale::kSyslog;
    if (has("short_message") && has("version")) return LevelScale::kSyslog;
    if (member.name == "levelno" || has("funcName") || has("pathname") || has("processName")) {
      return LevelScale::kPython;
    }
    const bool pino = (has("pid") && has("hostname")) || (has("msg") && has_milliseconds());
    if (pino && number >= 10 && number <= 69) return LevelScale::kPino;
    return std::nullopt;
  }

  // pino writes the time as a whole number of milliseconds.
  [[nodiscard]] bool has_milliseconds() const {
    constexpr std::size_t kDigits = 13;
    const auto time = std::ranges::find(members_, "time", &JsonMember::name);
    return time != members_.end() && time->written.size() == kDigits &&
           time->written.find_first_not_of("0123456789") == std::string_view::npos;
  }

  void mapping_warning(MappingWarning::Kind kind, const JsonMember& member) {
    if (!roles_.mapping_warning)
      roles_.mapping_warning = {.kind = kind, .written = std::string(member.written)};
  }

  const std::span<const JsonMember> members_;
  const FieldMappingOptions& options_;
  // By role.
  std::array<std::vector<Candidate>, 3> candidates_;
  FieldMapping roles_;
};

}  // namespace

MemberRole role_of(std::string_view name) {
  if (!may_be_usual(name)) return MemberRole::kNone;
  const auto [begin, end] = usual_names().equal_range(name);
  const auto best = std::min_element(begin, end, [](const auto& left, const auto& right) {
    return left.second.rank < right.second.rank;
  });
  return best == end || best->second.vague ? MemberRole::kNone : best->second.role;
}

std::optional<std::size_t> message_rank(std::string_view name) {
  const auto rank =
      static_cast<std::size_t>(std::ranges::find(kMessages, name) - kMessages.begin());
  return rank < kMessages.size() ? std::optional(rank) : std::nullopt;
}

std::optional<std::size_t> map_message(std::span<const JsonMember> members) {
  return RoleResolver(members, {}).find_message();
}

FieldMapping map_fields(std::span<const JsonMember> members, const FieldMappingOptions& options) {
  return RoleResolver(members, options).find();
}

}  // namespace lignum::storage
