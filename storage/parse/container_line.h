#pragma once

// Parses the lines and file names of container runtime logs.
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
  // The next line of the same output continues this one.
  bool is_cut = false;
};
// Returns nothing if the line has neither format.
[[nodiscard]] std::optional<ContainerLine> read_container_line(std::string_view line);

// Where a container runs in Kubernetes.
struct ContainerLocation {
  std::string_view space;  // the namespace
  std::string_view pod;
  std::string_view container;
};
// From the path of a log file: .../pods/NAMESPACE_POD_UID/CONTAINER/0.log, also after a rotation,
// or
// .../containers/POD_NAMESPACE_CONTAINER-ID.log. The result points into `path`.
[[nodiscard]] std::optional<ContainerLocation> container_of(std::string_view path);

}  // namespace lignum::storage
