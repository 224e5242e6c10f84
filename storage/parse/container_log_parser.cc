#include "storage/parse/container_log_parser.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/time.h"
#include "storage/parse/json_members.h"
#include "storage/text/encoding.h"
#include "storage/text/time_parser.h"

namespace lignum::storage {

namespace {

// Removes the front of `text` up to the next `end`, and returns it. Empty if there is no `end`.
std::string_view take_until(std::string_view& text, char end) {
  const std::size_t bytes = text.find(end);
  if (bytes == std::string_view::npos) return {};
  const std::string_view word = text.substr(0, bytes);
  text.remove_prefix(bytes + 1);
  return word;
}

std::optional<bool> is_stderr(std::string_view output) {
  if (output == "stdout") return false;
  if (output == "stderr") return true;
  return std::nullopt;
}

// The log format of the Container Runtime Interface. More tags may follow F or P: "P:tag".
std::optional<ContainerLine> read_cri(std::string_view line) {
  constexpr std::size_t kDateBytes = 10;
  if (line.size() <= kDateBytes || line[kDateBytes] != 'T') return std::nullopt;
  const std::string_view time_text = take_until(line, ' ');
  const auto from_stderr = is_stderr(take_until(line, ' '));
  if (!from_stderr) return std::nullopt;
  const std::size_t tag_bytes = std::min(line.find(' '), line.size());
  const std::string_view tags = line.substr(0, tag_bytes);
  const std::string_view tag = tags.substr(0, tags.find(':'));
  const auto time = read_time(time_text, WallTime());
  if (!time || (tag != "F" && tag != "P")) return std::nullopt;
  line.remove_prefix(std::min(tag_bytes + 1, line.size()));
  return ContainerLine{.prefix = {.time = *time, .from_stderr = *from_stderr, .attributes = {}},
                       .text = std::string(line),
                       .is_cut = tag == "P"};
}

std::optional<ContainerLine> read_docker(std::string_view line) {
  // Parsing is slow, and most objects are the records of a program.
  if (!line.contains("\"log\"") || !line.contains("\"stream\"")) return std::nullopt;
  const auto members = checked_members(line);
  if (!members) return std::nullopt;
  ContainerLine read;
  std::optional<bool> from_stderr;
  std::optional<WallTime> time;
  bool has_text = false;
  for (const JsonMember& member : *members) {
    if (member.name == "log" && member.is_text()) {
      read.text = member.text();
      has_text = true;
    } else if (member.name == "stream") {
      from_stderr = is_stderr(member.text());
    } else if (member.name == "time") {
      time = read_time(member.text(), WallTime());
    } else if (member.name == "attrs") {
      read.prefix.attributes = member.written;
    } else {
      return std::nullopt;
    }
  }
  if (!has_text || !from_stderr || !time) return std::nullopt;
  read.prefix.from_stderr = *from_stderr;
  read.prefix.time = *time;
  read.is_cut = !read.text.ends_with('\n');
  if (!read.is_cut) read.text.pop_back();
  return read;
}

bool is_container_id(std::string_view text) {
  constexpr std::size_t kIdBytes = 64;
  return text.size() == kIdBytes && is_lowercase_hex(text);
}

}  // namespace

std::optional<ContainerLine> read_container_line(std::string_view line) {
  if (line.empty()) return std::nullopt;
  if (line.front() == '{') return read_docker(line);
  return line.front() >= '0' && line.front() <= '9' ? read_cri(line) : std::nullopt;
}

std::optional<ContainerLocation> container_of(std::string_view path) {
  constexpr std::string_view kPods = "/pods/";
  constexpr std::string_view kContainers = "/containers/";
  ContainerLocation location;
  // None of the names in Kubernetes has an underscore.
  std::size_t pods = path.rfind(kPods);
  // A container can be named "pods", too.
  if (pods != std::string_view::npos && pods > 0 && !path.substr(pods + kPods.size()).contains('/'))
    pods = path.rfind(kPods, pods - 1);
  if (pods != std::string_view::npos) {
    std::string_view rest = path.substr(pods + kPods.size());
    std::string_view pod = take_until(rest, '/');
    location.pod_directory = path.substr(0, pods + kPods.size() + pod.size());
    location.container = take_until(rest, '/');
    location.space = take_until(pod, '_');
    location.pod = take_until(pod, '_');
    if (pod.empty() || rest.find_first_not_of("0123456789") != rest.find(".log")) {
      return std::nullopt;
    }
  } else if (const std::size_t at = path.rfind(kContainers); at != std::string_view::npos) {
    std::string_view rest = path.substr(at + kContainers.size());
    location.pod = take_until(rest, '_');
    location.space = take_until(rest, '_');
    const std::size_t dash = rest.rfind('-');
    if (dash == std::string_view::npos) return std::nullopt;
    location.container = rest.substr(0, dash);
    rest.remove_prefix(dash + 1);
    if (!is_container_id(take_until(rest, '.'))) return std::nullopt;
  }
  if (location.space.empty() || location.pod.empty() || location.container.empty())
    return std::nullopt;
  return location;
}

}  // namespace lignum::storage
