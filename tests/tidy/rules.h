#pragma once

// The mechanical rules of docs/STYLE.md that clang-tidy and clang-format cannot check. Each rule is
// a function from the repository to its findings, and lists its own exceptions with their reasons.

#include <string_view>
#include <vector>

#include "tests/tidy/tree.h"

namespace lignum::tidy {

using Findings = std::vector<Finding>;
// The paths or words that a rule lists.
using Names = std::vector<std::string_view>;

inline Names operator+(Names left, const Names& right) {
  left.insert(left.end(), right.begin(), right.end());
  return left;
}

// Files have at most 1,000 lines, lines at most 100 columns, and functions at most 70 lines.
Findings check_sizes(const Tree& tree);

// Each layer includes only itself and lower layers (docs/ARCHITECTURE.md).
Findings check_layers(const Tree& tree);

// Threads, locks, clocks, sleeps and random devices appear only in adapters.
Findings check_adapters(const Tree& tree);

// Numbers and messages are parsed, and threads and HTTP transfers are started, only in the files of
// primitive_users.txt. Append times are looked up through ShardStore, which knows of the tier.
Findings check_primitives(const Tree& tree);

// No two sibling directories include each other, except those of directory_cycles.txt.
Findings check_directory_cycles(const Tree& tree);

// A header has `#pragma once`, followed by a comment on its purpose. A source file includes its own
// header first, which shows that the header is self-contained.
Findings check_headers(const Tree& tree);

// Every .cc file is listed in a CMakeLists.txt in its directory or a parent directory.
Findings check_targets(const Tree& tree);

// Every Errc has an exit code in cli/output/exit_code.cc.
Findings check_exit_codes(const Tree& tree);

// Only the Trimmer encodes trims in the server, so that each one has a cause (invariant E8).
Findings check_trims(const Tree& tree);

// The targets of relative links exist, including headings, as do documents named in source files.
Findings check_links(const Tree& tree);

// Every cited invariant ("invariant A3", "invariants D1 - D3") is defined in
// docs/internals/invariants.md.
Findings check_cited_invariants(const Tree& tree);

// Every `./dev COMMAND` that a document names exists.
Findings check_commands(const Tree& tree);

// No file contains a to-do marker.
Findings check_open_notes(const Tree& tree);

// No path, identifier, comment, message or document uses a retired word, and no header repeats one
// of the glossary's most common definitions.
Findings check_terminology(const Tree& tree);

// The top level contains only the permitted directories and files.
Findings check_top_level(const Tree& tree);

}  // namespace lignum::tidy
