// Runs a fuzz target over files: replay_corpus THING FILE-OR-DIRECTORY...

#include <cstddef>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <ios>
#include <iterator>
#include <span>
#include <string>

#include "tests/fuzz/fuzz.h"

namespace {

void replay(lignum::fuzz::Target target, const std::filesystem::path& file) {
  // Printed before the input runs, so that a crash is preceded by the file name.
  std::printf("%s\n", file.c_str());
  std::fflush(stdout);
  std::ifstream stream(file, std::ios::binary);
  const std::string bytes((std::istreambuf_iterator<char>(stream)), {});
  target(std::as_bytes(std::span(bytes)));
}

}  // namespace

int main(int argc, char** argv) {
  if (argc < 2 || !lignum::fuzz::targets().contains(argv[1])) {
    std::fputs("usage: replay_corpus THING FILE-OR-DIRECTORY..., for tests/fuzz/THING_fuzz.cc\n",
               stderr);
    return 2;
  }
  const lignum::fuzz::Target target = lignum::fuzz::targets().at(argv[1]);
  std::size_t count = 0;
  for (const char* argument : std::span(argv, static_cast<std::size_t>(argc)).subspan(2)) {
    if (!std::filesystem::is_directory(argument)) {
      replay(target, argument);
      ++count;
      continue;
    }
    for (const auto& entry : std::filesystem::directory_iterator(argument)) {
      replay(target, entry.path());
      ++count;
    }
  }
  std::printf("%zu inputs\n", count);
  // A missing corpus must not count as success.
  return count > 0 ? 0 : 1;
}
