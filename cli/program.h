#pragma once

// The entry point of logctl.

// Parses the arguments, runs the command and returns the exit code.

#include <string>
#include <vector>

namespace lignum::cli {

[[nodiscard]] int run_program(const std::vector<std::string>& arguments);

}  // namespace lignum::cli
