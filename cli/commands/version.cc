// `logctl version`: prints the version of logctl.

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <memory>
#include <string>
#include <string_view>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::cli {

namespace {

constexpr std::string_view kVersion = LIGNUM_VERSION;

Outcome print_version(Terminal& terminal, ListFormat format) {
  terminal.data(format == ListFormat::kJson ? fmt::format("{{\"version\":\"{}\"}}\n", kVersion)
                                            : fmt::format("logctl {}\n", kVersion));
  return ExitCode::kOk;
}

class VersionCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    app.add_subcommand("version", "Print the version of logctl")
        ->add_option("-o,--output", output_, "table or json [table]");
  }

  Result<Action> prepare(const CLI::App& /*parsed*/, WallTime /*now*/) const override {
    TRY_ASSIGN(format, parse_list_format(output_));
    return [format](Runtime& runtime) { return print_version(runtime.terminal, format); };
  }

 private:
  std::string output_ = "table";
};

}  // namespace

std::unique_ptr<Command> make_version_command() { return std::make_unique<VersionCommand>(); }

}  // namespace lignum::cli
