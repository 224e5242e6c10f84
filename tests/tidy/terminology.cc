// Keeps retired words out of identifiers, comments, messages and documents (docs/STYLE.md), and
// the glossary's most common definitions out of headers.

#include <algorithm>
#include <array>
#include <cctype>
#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "tests/tidy/rules.h"
#include "tests/tidy/tree.h"

namespace lignum::tidy {

namespace {

struct RetiredWord {
  std::string_view word;
  std::string_view replacement;
};

// Only words without a standard meaning in this field. "Image", "packed" and "floor" have one.
constexpr std::array kRetiredWords = std::to_array<RetiredWord>({
    {.word = "anew", .replacement = "again"},
    {.word = "catalogue", .replacement = "cluster metadata"},
    {.word = "finder", .replacement = "search index"},
    {.word = "folder", .replacement = "directory"},
    {.word = "lane", .replacement = "reactor"},
    {.word = "seat", .replacement = "hosted group"},
    {.word = "seated", .replacement = "hosted"},
    {.word = "sieve", .replacement = "index filter"},
    {.word = "somebody", .replacement = "a named subject"},
    {.word = "upkeep", .replacement = "housekeeping"},
    {.word = "verb", .replacement = "command"},
    {.word = "whoever", .replacement = "a named subject"},
});

// The beginnings of definitions that belong in the glossary. They are matched within one line.
constexpr auto kGlossaryDefinitions = std::to_array<std::string_view>({
    "reactor (event",
    "reactors (event",
    "reactor is an event",
    "group is a Raft group",
    "shard is Kafka's",
    "(Kafka's partition",
    "section is the contiguous",
});

// Files that discuss the retired words.
constexpr std::array<std::string_view, 2> kExemptPaths = {"docs/STYLE.md", "tests/tidy/"};

// Lines that contain one of these are exempt.
constexpr std::array<std::string_view, 3> kExemptText = {
    "http::verb",
    "http/verb.hpp",  // Beast
    "\"lane {}\"",    // names a random stream, so recorded seeds depend on it
};

// Splits at non-letters and at the start of each CamelCase part, and converts to lower case.
std::vector<std::string> lowercase_words(std::string_view line) {
  std::vector<std::string> words;
  unsigned char previous = ' ';
  for (std::size_t i = 0; i < line.size(); ++i) {
    const auto c = static_cast<unsigned char>(line[i]);
    const auto next = static_cast<unsigned char>(i + 1 < line.size() ? line[i + 1] : ' ');
    if (std::isalpha(c) != 0) {
      // In "StartsANewTerm", both A and N begin a word.
      const bool camel_case =
          std::isupper(c) != 0 && (std::islower(previous) != 0 || std::islower(next) != 0);
      if (std::isalpha(previous) == 0 || camel_case) words.emplace_back();
      words.back() += static_cast<char>(std::tolower(c));
    }
    previous = c;
  }
  return words;
}

void check_terms(std::string_view text, const std::string& path, int line, Findings& findings) {
  for (std::string_view word : lowercase_words(text)) {
    if (word.ends_with('s')) word.remove_suffix(1);
    const auto* const retired = std::ranges::find(kRetiredWords, word, &RetiredWord::word);
    if (retired == kRetiredWords.end()) continue;
    if (std::ranges::any_of(kExemptText, [&](auto exempt) { return text.contains(exempt); }))
      return;
    findings.push_back({.file = path,
                        .line = line,
                        .message = "'" + std::string(word) + "' is retired; use " +
                                   std::string(retired->replacement)});
  }
}

bool repeats_glossary(std::string_view line) {
  return std::ranges::any_of(kGlossaryDefinitions, [&](auto text) { return line.contains(text); });
}

}  // namespace

Findings check_terminology(const Tree& tree) {
  Findings findings;
  for (const auto& file : tree.files()) {
    const std::string& path = file.first;
    if (std::ranges::any_of(kExemptPaths, [&](auto exempt) { return path.starts_with(exempt); })) {
      continue;
    }
    check_terms(path, path, 0, findings);
    int number = 0;
    for (const std::string_view line : lines_of(file.second)) {
      check_terms(line, path, ++number, findings);
      if (path.ends_with(".h") && repeats_glossary(line)) {
        findings.push_back(
            {.file = path,
             .line = number,
             .message = "docs/reference/glossary.md defines this term; do not repeat it"});
      }
    }
  }
  return findings;
}

}  // namespace lignum::tidy
