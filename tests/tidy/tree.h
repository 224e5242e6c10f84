#pragma once

// The repository as text, for rules that lint the repository itself.
//
// A Tree is read from disk once. A test can modify a copy to verify that a rule reports violations.
// It holds sources, build files, documents and scripts, but not the build directory.

#include <filesystem>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace lignum::tidy {

// A violation of a rule.
struct Finding {
  std::string file;
  int line = 0;  // starts at 1; 0 refers to the entire file
  std::string message;

  // "raft/core.cc:12: message"
  [[nodiscard]] std::string describe() const;
};

class Tree {
 public:
  // Reads the repository at `root`. Aborts if `root` is not a repository.
  static Tree read(const std::filesystem::path& root);

  // Adds or replaces a file.
  void write(const std::string& path, std::string text) { files_[path] = std::move(text); }

  [[nodiscard]] const std::map<std::string, std::string>& files() const { return files_; }
  // Returns a file's text, or an empty view if the file does not exist.
  [[nodiscard]] std::string_view text(const std::string& path) const;
  [[nodiscard]] bool has_file(const std::string& path) const { return files_.contains(path); }
  // True also for files that are not text, and for directories.
  [[nodiscard]] bool exists(const std::string& path) const;

 private:
  std::map<std::string, std::string> files_;
  std::vector<std::string> others_;
};

// The lines of a text without their newlines.
std::vector<std::string_view> lines_of(std::string_view text);
// Like lines_of, with comments and the contents of literals replaced by spaces.
std::vector<std::string> code_lines_of(std::string_view text);

[[nodiscard]] bool is_source(std::string_view path);  // .h or .cc
[[nodiscard]] bool is_header(std::string_view path);

// Returns true if `line` contains `word` as a complete word.
[[nodiscard]] bool has_word(std::string_view line, std::string_view word);

}  // namespace lignum::tidy
