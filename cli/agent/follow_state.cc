#include "cli/agent/follow_state.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <unistd.h>

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/parse_options.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <optional>
#include <random>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "cli/agent/log_file.h"
#include "cli/config/text_file.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

constexpr std::uint64_t kStateVersion = 1;
constexpr std::size_t kStateBytesMax = std::size_t{64} << 20;

// Reads the members of an object, and remembers whether one was missing or of another type.
class Members {
 public:
  explicit Members(const json::value& value) : object_(value.if_object()) {}

  template <class Number = std::uint64_t>
  Number number(std::string_view name) {
    const json::value* value = find(name);
    boost::system::error_code error;
    const Number number = value == nullptr ? 0 : value->to_number<Number>(error);
    if (value == nullptr || error) whole_ = false;
    return number;
  }
  std::string text(std::string_view name) {
    const json::value* value = find(name);
    const json::string* text = value == nullptr ? nullptr : value->if_string();
    if (text == nullptr) whole_ = false;
    return text == nullptr ? std::string() : std::string(text->data(), text->size());
  }
  const json::array& list(std::string_view name) {
    static const json::array kNone;
    const json::value* value = find(name);
    const json::array* list = value == nullptr ? nullptr : value->if_array();
    if (list == nullptr) whole_ = false;
    return list == nullptr ? kNone : *list;
  }
  [[nodiscard]] bool has(std::string_view name) const { return find(name) != nullptr; }
  [[nodiscard]] bool whole() const { return whole_ && object_ != nullptr; }

 private:
  const json::value* find(std::string_view name) const {
    return object_ == nullptr ? nullptr : object_->if_contains({name.data(), name.size()});
  }
  const json::object* object_;
  bool whole_ = true;
};

json::object file_object(const TrackedFile& file) {
  json::object object = {{"path", file.path},
                         {"position", file.position},
                         {"name", file.name},
                         {"device", file.id.device},
                         {"inode", file.id.inode},
                         {"birth_ns", file.id.birth_ns},
                         {"seen_bytes", file.trace.end},
                         {"tail_hash", file.trace.tail},
                         {"read_bytes", file.prefix.end},
                         {"read_hash", file.prefix.hash},
                         {"found_ns", file.found_ns},
                         {"seen_ns", file.seen_ns},
                         {"written_ns", file.written_ns},
                         {"start", file.start}};
  if (file.trace.head && file.trace.end > 0) object["head_hash"] = *file.trace.head;
  if (file.is_archive) object["compression"] = "gzip";
  for (std::size_t i = 0; i < file.ends.size(); ++i) {
    if (file.ends.at(i) > file.position) object[fmt::format("end_{}", i)] = file.ends.at(i);
  }
  return object;
}

FileTrace trace_of(Members& file) {
  return {.end = file.number("seen_bytes"),
          .head = file.has("head_hash") ? std::optional(file.number("head_hash")) : std::nullopt,
          .tail = file.number<std::uint32_t>("tail_hash")};
}

TrackedFile tracked_of(Members& file) {
  const auto end = [&](std::string_view name) { return file.has(name) ? file.number(name) : 0; };
  return {.name = file.text("name"),
          .path = file.text("path"),
          .id = {.device = file.number("device"),
                 .inode = file.number("inode"),
                 .birth_ns = file.number<std::int64_t>("birth_ns")},
          .trace = trace_of(file),
          .prefix = {.end = file.number("read_bytes"), .hash = file.number("read_hash")},
          .position = file.number("position"),
          .found_ns = file.number<std::int64_t>("found_ns"),
          .seen_ns = file.number<std::int64_t>("seen_ns"),
          .written_ns = file.number<std::int64_t>("written_ns"),
          .start = file.number("start"),
          .is_archive = file.has("compression"),
          .ends = {end("end_0"), end("end_1"), end("end_2")}};
}

json::object journal_object(const TrackedJournal& journal) {
  return {{"id", journal.id},
          {"position", journal.position},
          {"name", journal.name},
          {"seen_ns", journal.seen_ns},
          {"start", journal.start}};
}

json::object anchor_object(const Anchor& anchor) {
  return {{"cluster", anchor.cluster},
          {"stream", anchor.stream},
          {"shard", anchor.location.shard},
          {"offset", anchor.location.offset},
          {"time_us", to_micros(anchor.append_time)}};
}

Anchor anchor_of(Members& anchor) {
  return {.cluster = anchor.text("cluster"),
          .stream = anchor.number("stream"),
          .location = {.shard = anchor.number<std::uint32_t>("shard"),
                       .offset = anchor.number("offset")},
          .append_time = wall_time(anchor.number<std::int64_t>("time_us"))};
}

std::string state_lock_path(const std::string& path) { return path + ".lock"; }
std::string position_key_path(const std::string& path) { return path + ".key"; }

}  // namespace

TrackedFile track_file(const std::string& path, const LogFile& file, std::uint64_t position,
                       std::int64_t now_ns) {
  std::random_device random;
  const FileStat file_stat = file.file_stat();
  return {.name = fmt::format("{:06x}{:06x}", random() & 0xFFFFFFU, random() & 0xFFFFFFU),
          .path = path,
          .id = file_stat.id,
          .trace = file.present_trace(position),
          .position = position,
          .found_ns = now_ns,
          .seen_ns = now_ns,
          .written_ns = file_stat.written_ns,
          .start = position};
}

std::string state_text(const FollowState& state) {
  json::array files;
  for (const TrackedFile& file : state.files) files.push_back(file_object(file));
  json::array unconfirmed;
  for (const ShardOffset& location : state.unconfirmed) {
    unconfirmed.push_back(json::object{{"shard", location.shard}, {"offset", location.offset}});
  }
  json::object whole = {{"version", kStateVersion},
                        {"last_scan_ns", state.last_scan_ns},
                        {"unconfirmed", std::move(unconfirmed)},
                        {"files", std::move(files)}};
  if (!state.journals.empty()) {
    json::array& journals = whole["journals"].emplace_array();
    for (const TrackedJournal& journal : state.journals)
      journals.push_back(journal_object(journal));
  }
  if (state.anchor) whole["last_append"] = anchor_object(*state.anchor);
  return json::serialize(whole) + "\n";
}

Result<FollowState> parse_state(std::string_view text) {
  boost::system::error_code error;
  const json::value parsed = json::parse(json::string_view(text.data(), text.size()), error, {},
                                         {.allow_invalid_utf8 = true});
  if (error) return fail(Errc::kCorrupt, "it is not JSON: " + error.message());
  Members whole(parsed);
  if (const auto version = whole.number("version"); whole.whole() && version != kStateVersion) {
    if (version > kStateVersion) {
      return fail(Errc::kUnsupported, "it was written by a newer version of logctl");
    }
    return fail(Errc::kCorrupt, fmt::format("it has the unknown version {}", version));
  }
  FollowState state;
  state.last_scan_ns = whole.number<std::int64_t>("last_scan_ns");
  bool complete = true;
  for (const json::value& value : whole.list("unconfirmed")) {
    Members location(value);
    state.unconfirmed.push_back(
        {.shard = location.number<std::uint32_t>("shard"), .offset = location.number("offset")});
    complete = complete && location.whole();
  }
  for (const json::value& value : whole.list("files")) {
    Members file(value);
    state.files.push_back(tracked_of(file));
    complete = complete && file.whole();
  }
  if (whole.has("journals")) {
    for (const json::value& value : whole.list("journals")) {
      Members journal(value);
      state.journals.push_back({.name = journal.text("name"),
                                .id = journal.text("id"),
                                .position = journal.number("position"),
                                .seen_ns = journal.number<std::int64_t>("seen_ns"),
                                .start = journal.number("start")});
      complete = complete && journal.whole();
    }
  }
  if (whole.has("last_append")) {
    Members anchor(parsed.at("last_append"));
    state.anchor = anchor_of(anchor);
    complete = complete && anchor.whole();
  }
  if (!whole.whole() || !complete) return fail(Errc::kCorrupt, "a member is missing or invalid");
  return state;
}

Result<StateFile> StateFile::open(std::string path) {
  std::error_code ignored;
  const std::filesystem::path directory = std::filesystem::path(path).parent_path();
  if (!directory.empty()) std::filesystem::create_directories(directory, ignored);
  const int lock = ::open(state_lock_path(path).c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0644);
  if (lock < 0) {
    return fail(
        Errc::kIo,
        fmt::format("cannot write the positions to '{}': {}; choose a file with --state-file", path,
                    std::generic_category().message(errno)));
  }
  StateFile file(std::move(path), lock);
  if (::flock(lock, LOCK_EX | LOCK_NB) != 0) {
    return fail(Errc::kLocked, fmt::format("another 'logctl follow' uses the positions in '{}'; "
                                           "choose a file for each with --state-file",
                                           file.path_));
  }
  return file;
}

void StateFile::remove(const std::string& path) {
  std::error_code ignored;
  std::filesystem::remove(state_lock_path(path), ignored);
  std::filesystem::remove(path, ignored);
  std::filesystem::remove(position_key_path(path), ignored);
}

StateFile::StateFile(StateFile&& other) noexcept
    : path_(std::move(other.path_)), lock_(std::exchange(other.lock_, -1)) {}

StateFile::~StateFile() {
  if (lock_ >= 0) ::close(lock_);
}

Result<FollowState> StateFile::load() const {
  TRY_ASSIGN(text, read_text_file(path_, kStateBytesMax));
  TRY_ASSIGN(key, read_text_file(position_key_path(path_)));
  Result<FollowState> state = text ? parse_state(*text) : FollowState();
  if (!state && state.error().code() == Errc::kUnsupported) {
    return fail(Errc::kUnsupported,
                fmt::format("cannot use the positions in '{}': {}; upgrade, or choose another file "
                            "with --state-file",
                            path_, state.error().message()));
  }
  if (!state) {
    state = FollowState{.corruption =
                            fmt::format("'{}' is corrupt: {}", path_, state.error().message())};
  }
  state->position_key = key.value_or("");
  return state;
}

Result<std::string> StateFile::create_position_key() const {
  std::random_device random;
  std::string key =
      fmt::format("{:08x}{:08x}{:08x}{:08x}\n", random(), random(), random(), random());
  TRY(replace_text_file(position_key_path(path_), key, FileReaders::kOwner));
  return key;
}

Result<void> StateFile::store(const FollowState& state) const {
  // Its hashes would confirm a guess at the content of a log file.
  return replace_text_file(path_, state_text(state), FileReaders::kOwner);
}

Result<std::string> default_state_path(std::string_view stream) {
  const auto variable = [](const char* name) {
    const char* const value = std::getenv(name);
    return value == nullptr ? std::string() : std::string(value);
  };
  std::string directory = variable("STATE_DIRECTORY");
  if (directory.empty() && !variable("XDG_STATE_HOME").empty()) {
    directory = variable("XDG_STATE_HOME") + "/logctl";
  }
  if (directory.empty() && !variable("HOME").empty()) {
    directory = variable("HOME") + "/.local/state/logctl";
  }
  if (directory.empty()) {
    return fail(Errc::kInvalidArgument,
                "HOME is not set; specify a file for the positions with --state-file");
  }
  return fmt::format("{}/follow-{}.json", directory, stream);
}

}  // namespace lignum::cli
