#pragma once

// Parses the lines and file names of container runtime logs. Used when logctl and its agent ingest
// such files.
//
//     2026-12-19T10:00:00.123456789Z stdout F text                    containerd, CRI-O, Podman
//     {"log":"text\n","stream":"stdout","time":"2026-12-19T10:..."}   Docker
//
// Both formats split lines after 16 KiB. Pure and thread-safe.

#include <optional>
#include <string>
#include <string_view>

#include "raft/base/time.h"

namespace lignum::storage {

// What the runtime adds to a line.
struct ContainerPrefix {
  // When the runtime got the line.
  WallTime time{};
  bool from_stderr = false;
  // Labels and the tag as a JSON object, if Docker is configured to write them. Otherwise empty.
  std::string attributes;
};

struct ContainerLine {
  ContainerPrefix prefix;
  // What the program wrote, without the end of the line.
  std::string text;
  // True if the runtime split a long line: the next line of the same output (stdout or stderr)
  // continues this one.
  bool is_cut = false;
};
// Returns nothing if the line has neither format.
[[nodiscard]] std::optional<ContainerLine> read_container_line(std::string_view line);

// Where a container runs in Kubernetes.
struct ContainerLocation {
  std::string_view space;  // the namespace
  std::string_view pod;
  std::string_view container;
  // The path up to the directory of the pod; empty for the second form.
  std::string_view pod_directory;
};
// Extracts the location from the path of a log file, which may have been rotated. The result points
// into `path`. Returns nothing unless the path has one of these forms:
//   .../pods/NAMESPACE_POD_UID/CONTAINER/0.log
//   .../containers/POD_NAMESPACE_CONTAINER-ID.log
[[nodiscard]] std::optional<ContainerLocation> container_of(std::string_view path);

}  // namespace lignum::storage
