#pragma once

// The command line of `jepsen`, Lignum's fault-injection test tool. main() calls run_jepsen().

namespace lignum::jepsen {

// Parses the arguments, runs the chosen subcommand, and returns the exit code: 0 if the test
// passed, 2 for wrong usage, 130 if it was interrupted, or a failure code of Verdict
// (jepsen/sim/env/world.h). main() exits with 7 instead if the report could not be written.
[[nodiscard]] int run_jepsen(int argc, char** argv);

}  // namespace lignum::jepsen
