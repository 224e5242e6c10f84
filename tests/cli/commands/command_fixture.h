#pragma once

// Runs logctl commands against a fake client and captures their output.

#include <gtest/gtest.h>

#include <atomic>
#include <fstream>
#include <ios>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "cli/append/append_options.h"
#include "cli/command_line.h"
#include "cli/commands/append.h"
#include "cli/commands/command.h"
#include "cli/commands/read.h"
#include "cli/config/global_flags.h"
#include "cli/config/session.h"
#include "cli/output/record_printer.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "tests/cli/fake_client.h"
#include "tests/support/temporary_directory.h"

namespace lignum::cli {

struct CommandResult {
  Outcome outcome;
  std::string out;
  std::string err;
};

// Calls `action` with a terminal, and captures standard output and standard error.
inline CommandResult capture_output(const CopyableFunction<Outcome(Terminal&)>& action) {
  testing::internal::CaptureStdout();
  testing::internal::CaptureStderr();
  Outcome outcome = [&] {
    Terminal terminal(ColorChoice::kNever);
    return action(terminal);
  }();
  std::string out = testing::internal::GetCapturedStdout();
  std::string err = testing::internal::GetCapturedStderr();
  return {.outcome = std::move(outcome), .out = std::move(out), .err = std::move(err)};
}

// Runs `logctl ARGUMENTS`. The command connects to `client`; relative times count from `now`.
inline CommandResult run_logctl(Client& client, const std::vector<std::string>& arguments,
                                WallTime now = WallTime(),
                                const std::optional<std::string>& config_file = std::nullopt) {
  return capture_output([&](Terminal& terminal) -> Outcome {
    TRY_ASSIGN(parsed, parse_command_line(arguments, now));
    const CommandLine& line = std::get<CommandLine>(parsed);
    const std::atomic<bool> interrupted{false};
    std::atomic<bool> outlasts_writer{false};
    Runtime runtime{.terminal = terminal,
                    .global = line.global,
                    .config_file = config_file,
                    .interrupted = interrupted,
                    .outlasts_writer = outlasts_writer,
                    .connect = [&](const ClientOptions&) {
                      return std::shared_ptr<Client>(&client, [](Client*) {});
                    }};
    return line.action(runtime);
  });
}

class CommandTest : public testing::Test {
 protected:
  std::string file(std::string_view text) {
    std::string path = directory_ + "/input" + std::to_string(files_++);
    std::ofstream(path, std::ios::binary) << text;
    return path;
  }

  using Run = CommandResult;

  Run logctl(const std::vector<std::string>& arguments) { return run_logctl(*asked_, arguments); }

  // Runs a command with options that are already validated.
  template <class Options>
  Run run(Outcome (*command)(Session&, const Options&), const Options& options) {
    return capture_output([&](Terminal& terminal) {
      Session session{
          .client = *asked_, .terminal = terminal, .global = global_, .interrupted = interrupted_};
      return command(session, options);
    });
  }

  Run append(std::string_view text, AppendOptions options = {}) {
    if (options.stream.empty()) options.stream = "app";
    options.files = {file(text)};
    return run(&run_append, options);
  }
  Run read(ReadOptions options) {
    if (options.streams.empty()) options.streams = {"app"};
    if (options.print.format == OutputFormat::kShort) options.print.format = OutputFormat::kCat;
    return run(&run_read, options);
  }

  FakeClient client_;
  Client* asked_ = &client_;
  GlobalOptions global_;
  std::atomic<bool> interrupted_{false};
  const TemporaryDirectory temporary_;
  const std::string directory_ = temporary_.path();
  int files_ = 0;
};

}  // namespace lignum::cli
