#include <algorithm>
#include <cstddef>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "tests/tidy/rules.h"
#include "tests/tidy/tree.h"

namespace lignum::tidy {

namespace {

// Two names, as in a line of a list of exceptions.
using NamePair = std::pair<std::string, std::string>;

bool is_product_source(std::string_view path) {
  return is_source(path) && !path.starts_with("tests/");
}

// Returns the findings that `list` does not name, and one for each line of it that is not needed.
Findings without_listed(const Tree& tree, const std::string& list,
                        std::map<NamePair, Finding> found) {
  Findings findings;
  int number = 0;
  for (const std::string_view line : lines_of(tree.text(list))) {
    ++number;
    if (line.empty() || line.starts_with('#')) continue;
    const std::size_t space = line.find(' ');
    if (found.erase(NamePair(line.substr(0, space), line.substr(space + 1))) == 0) {
      findings.push_back({.file = list,
                          .line = number,
                          .message = "this exception is no longer needed; remove it"});
    }
  }
  for (auto& [names, finding] : found) findings.push_back(std::move(finding));
  return findings;
}

// Returns the directory that contains `path` and is the first not to contain `other`, or nothing.
std::string_view branch_of(std::string_view path, std::string_view other) {
  const auto common = std::ranges::mismatch(path, other).in1 - path.begin();
  const std::size_t end = path.find('/', static_cast<std::size_t>(common));
  return end == std::string_view::npos ? "" : path.substr(0, end);
}

}  // namespace

Findings check_primitives(const Tree& tree) {
  const Names words = {"std::from_chars", "ParseFromArray",     "curl_easy_init",
                       "std::thread",     "std::jthread",       "log.find_time",
                       "log().find_time", "log.append_time_at", "log().append_time_at",
                       "local_start",     "std::function",      "std::move_only_function"};
  std::map<NamePair, Finding> found;
  for (const auto& [path, text] : tree.files()) {
    for (const std::string_view word : words) {
      if (!is_product_source(path) || !text.contains(word)) continue;
      const auto lines = code_lines_of(text);
      const auto use =
          std::ranges::find_if(lines, [&](auto& line) { return has_word(line, word); });
      if (use == lines.end()) continue;
      found[NamePair(word, path)] = {
          .file = path,
          .line = static_cast<int>(use - lines.begin()) + 1,
          .message = std::string(word) + ": use one of the shared primitives of docs/HACKING.md"};
    }
  }
  return without_listed(tree, "tests/tidy/primitive_users.txt", std::move(found));
}

Findings check_directory_cycles(const Tree& tree) {
  constexpr std::string_view kInclude = "#include \"";
  std::map<NamePair, Finding> includes;
  for (const auto& [path, text] : tree.files()) {
    if (!is_product_source(path)) continue;
    int number = 0;
    for (std::string_view line : lines_of(text)) {
      ++number;
      if (!line.starts_with(kInclude)) continue;
      line.remove_prefix(kInclude.size());
      line = line.substr(0, line.find('"'));
      includes.try_emplace(NamePair(branch_of(path, line), branch_of(line, path)), path, number);
    }
  }
  std::map<NamePair, Finding> found;
  for (const auto& [directories, place] : includes) {
    const auto& [from, to] = directories;
    const auto back = includes.find({to, from});
    if (from.empty() || from >= to || back == includes.end()) continue;
    Finding& finding = found[directories] = place;
    finding.message.append(from).append(" and ").append(to).append(" include each other; see ");
    finding.message += back->second.file;
  }
  return without_listed(tree, "tests/tidy/directory_cycles.txt", std::move(found));
}

}  // namespace lignum::tidy
