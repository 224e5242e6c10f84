#include <algorithm>
#include <array>
#include <cctype>
#include <cstddef>
#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

#include "tests/tidy/rules.h"
#include "tests/tidy/tree.h"

namespace lignum::tidy {

namespace {

bool is_document(std::string_view path) { return path.ends_with(".md"); }

// Returns a heading's anchor: lower case, with dashes for spaces and without punctuation.
std::string anchor_of(std::string_view heading) {
  std::string anchor;
  heading.remove_prefix(std::min(heading.find_first_not_of("# "), heading.size()));
  for (const char c : heading) {
    if (std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '-' || c == '_') {
      anchor += static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    } else if (c == ' ') {
      anchor += '-';
    }
  }
  return anchor;
}

bool has_anchor(std::string_view text, std::string_view anchor) {
  return std::ranges::any_of(lines_of(text), [&](std::string_view line) {
    return line.starts_with('#') && anchor_of(line) == anchor;
  });
}

void check_link(const Tree& tree, const Finding& location, std::string_view target,
                Findings& findings) {
  if (target.empty() || target.find("://") != std::string_view::npos ||
      target.starts_with("mailto:")) {
    return;
  }
  const std::size_t hash = std::min(target.find('#'), target.size());
  const std::string_view file = target.substr(0, hash);
  const std::filesystem::path directory = std::filesystem::path(location.file).parent_path();
  std::string path = file.empty() ? location.file : (directory / file).lexically_normal().string();
  if (path.ends_with('/')) {
    path.pop_back();
  }
  Finding finding = location;
  if (!tree.exists(path)) {
    finding.message = "link to " + std::string(target) + ": no such file";
    findings.push_back(finding);
  } else if (hash < target.size() && is_document(path) &&
             !has_anchor(tree.text(path), target.substr(hash + 1))) {
    finding.message = "link to " + std::string(target) + ": no such heading";
    findings.push_back(finding);
  }
}

// [text](target)
void check_document_links(const Tree& tree, const Finding& location, std::string_view line,
                          Findings& findings) {
  for (std::size_t at = line.find("]("); at != std::string_view::npos;
       at = line.find("](", at + 1)) {
    const std::size_t end = line.find(')', at);
    if (end != std::string_view::npos) {
      check_link(tree, location, line.substr(at + 2, end - at - 2), findings);
    }
  }
}

// docs/some/page.md, in prose or in a string.
void check_mentions(const Tree& tree, const Finding& location, std::string_view line,
                    Findings& findings) {
  constexpr std::string_view kLetters =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
      "0123456789_-./";
  for (std::size_t at = line.find("docs/"); at != std::string_view::npos;
       at = line.find("docs/", at + 1)) {
    const std::size_t end = std::min(line.find_first_not_of(kLetters, at), line.size());
    std::string_view name = line.substr(at, end - at);
    name = name.substr(0, std::min(name.rfind(".md"), name.size() - 3) + 3);
    const bool relative = at > 0 && kLetters.find(line[at - 1]) != std::string_view::npos;
    if (name.ends_with(".md") && !relative && !tree.exists(std::string(name))) {
      Finding finding = location;
      finding.message = "names " + std::string(name) + ", which does not exist";
      findings.push_back(finding);
    }
  }
}

// Returns the invariant that `text` begins with: "A3", or "A" for a whole family. Empty if none.
std::string_view leading_invariant(std::string_view text) {
  if (text.empty() || text.front() < 'A' || text.front() > 'Z') {
    return {};
  }
  const std::size_t end = std::min(text.find_first_not_of("0123456789", 1), text.size());
  const bool at_word_end =
      end == text.size() || std::isalnum(static_cast<unsigned char>(text[end])) == 0;
  return at_word_end ? text.substr(0, end) : std::string_view();
}

// Returns the invariants that `line` cites, singly, as a list or as the ends of a range.
std::vector<std::string_view> cited_invariants(std::string_view line) {
  std::vector<std::string_view> rules;
  for (const std::string_view word :
       {"invariant ", "invariants ", "Invariant ", "Invariants ", "rule ", "rules "}) {
    for (std::size_t at = line.find(word); at != std::string_view::npos;
         at = line.find(word, at + 1)) {
      std::string_view rest = line.substr(at + word.size());
      for (std::string_view rule = leading_invariant(rest); !rule.empty();
           rule = leading_invariant(rest)) {
        rules.push_back(rule);
        rest.remove_prefix(rule.size());
        for (const std::string_view separator : {", ", " and ", " - "}) {
          if (rest.starts_with(separator)) {
            rest.remove_prefix(separator.size());
            break;
          }
        }
      }
    }
  }
  return rules;
}

// An invariant is a table row, and a family is a heading.
bool has_invariant(std::string_view page, std::string_view rule) {
  const std::string row = "| " + std::string(rule) + " |";
  const std::string heading = "## " + std::string(rule) + ". ";
  return std::ranges::any_of(lines_of(page), [&](std::string_view line) {
    return line.starts_with(row) || line.starts_with(heading);
  });
}

}  // namespace

Findings check_cited_invariants(const Tree& tree) {
  Findings findings;
  const std::string_view page = tree.text("docs/internals/invariants.md");
  for (const auto& [path, text] : tree.files()) {
    if (path.starts_with("tests/tidy/")) {
      continue;
    }
    int number = 0;
    for (const std::string_view line : lines_of(text)) {
      ++number;
      for (const std::string_view rule : cited_invariants(line)) {
        if (!has_invariant(page, rule)) {
          findings.push_back(
              {.file = path,
               .line = number,
               .message = "docs/internals/invariants.md has no invariant " + std::string(rule)});
        }
      }
    }
  }
  return findings;
}

Findings check_links(const Tree& tree) {
  Findings findings;
  for (const auto& [path, text] : tree.files()) {
    int number = 0;
    for (const std::string_view line : lines_of(text)) {
      const Finding location{.file = path, .line = ++number, .message = ""};
      if (is_document(path)) {
        check_document_links(tree, location, line, findings);
      }
      if (!path.starts_with("tests/tidy/")) {
        check_mentions(tree, location, line, findings);
      }
    }
  }
  return findings;
}

Findings check_commands(const Tree& tree) {
  Findings findings;
  const std::string_view script = tree.text("dev");
  for (const auto& [path, text] : tree.files()) {
    int number = 0;
    for (const std::string_view line : lines_of(text)) {
      ++number;
      constexpr std::string_view kCall = "./dev ";
      const std::size_t at = line.find(kCall);
      if (!is_document(path) || at == std::string_view::npos) {
        continue;
      }
      const std::size_t start = at + kCall.size();
      const std::size_t end =
          std::min(line.find_first_not_of("abcdefghijklmnopqrstuvwxyz", start), line.size());
      const std::string command(line.substr(start, end - start));
      const bool known = std::ranges::any_of(lines_of(script), [&](std::string_view candidate) {
        return candidate.starts_with("  " + command + ")") ||
               candidate.starts_with("  " + command + " |");
      });
      if (!command.empty() && !known) {
        findings.push_back(
            {.file = path, .line = number, .message = "./dev has no command '" + command + "'"});
      }
    }
  }
  return findings;
}

Findings check_top_level(const Tree& tree) {
  constexpr std::array<std::string_view, 23> kAllowed = {"CMakeLists.txt",
                                                         "CMakePresets.json",
                                                         "README.md",
                                                         "CONTRIBUTING.md",
                                                         "CHANGELOG.md",
                                                         "SECURITY.md",
                                                         "LICENSE",
                                                         "dev",
                                                         "raft",
                                                         "storage",
                                                         "net",
                                                         "server",
                                                         "cli",
                                                         "tests",
                                                         "jepsen",
                                                         "docs",
                                                         ".ci",
                                                         ".github",
                                                         "Containerfile",
                                                         "Dockerfile",
                                                         ".dockerignore",
                                                         "compose.yaml",
                                                         "compile_commands.json"};
  Findings findings;
  for (const auto& [path, text] : tree.files()) {
    const std::string top = path.substr(0, path.find('/'));
    if (std::ranges::find(kAllowed, top) == kAllowed.end()) {
      findings.push_back({.file = path,
                          .line = 0,
                          .message = "'" + top + "' does not belong at the top of the repository"});
    }
  }
  return findings;
}

}  // namespace lignum::tidy
