#include "server/app/logd.h"

#include <signal.h>  // NOLINT(modernize-deprecated-headers): SIGPIPE
#include <unistd.h>

#include <boost/system/system_error.hpp>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <new>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/app/app.h"
#include "server/app/recover_command.h"
#include "server/app/startup.h"
#include "server/backup/restore_command.h"
#include "server/process/credentials.h"
#include "server/process/logging.h"
#include "server/process/node_clock.h"
#include "server/process/supervisor_interface.h"
#include "server/settings/command_line.h"
#include "server/settings/options.h"
#include "storage/format/feature_level.h"
#include "storage/io/core_dumps.h"

namespace lignum::server::logd {

namespace {

// Grace period beyond App::kStopMax. The sum stays below the documented five seconds.
constexpr std::chrono::milliseconds kStopMargin{250};
// How long to wait for the reader of stderr to accept a fatal message.
constexpr std::chrono::milliseconds kFatalWriteTimeout{1000};
CommandInput gather_input(int argc, char** argv) {
  CommandInput input{.arguments = std::vector<std::string>(argv + 1, argv + argc),
                     .environment = {},
                     .read_file = read_config_file};
  for (char** each = environ; *each != nullptr; ++each) {
    const std::string_view variable(*each);
    const auto equals = variable.find('=');
    if (equals == std::string_view::npos) continue;
    input.environment.emplace_back(variable.substr(0, equals), variable.substr(equals + 1));
  }
  return input;
}

void print_fatal(std::string_view text) { write_fatal_message(text, kFatalWriteTimeout); }

// Like complain(), but allocates no memory.
int report_out_of_memory() {
  print_fatal("logd: fatal: out of memory: see limits.memory in docs/operating/configuration.md\n");
  return exit_code(Error(Errc::kOverloaded, {}));
}

// The std::terminate handler. Exiting is safe if an allocation that cannot be refused fails:
// acknowledged records are on disk, and the next start recovers.
[[noreturn]] void end_for_exception() {
  try {
    if (const auto thrown = std::current_exception()) std::rethrow_exception(thrown);
  } catch (const std::bad_alloc&) {
    std::_Exit(report_out_of_memory());
  } catch (...) {
    __gnu_cxx::__verbose_terminate_handler();
  }
  std::abort();
}

// Explains a failure to create a thread or its event queue.
Error start_error(const std::error_code& code, std::string_view what) {
  if (code == std::errc::too_many_files_open || code == std::errc::too_many_files_open_in_system) {
    return {Errc::kTooManyFiles,
            "too many open files: raise LimitNOFILE= of the service, or 'ulimit -n'"};
  }
  if (code == std::errc::resource_unavailable_try_again) {
    return {Errc::kOverloaded,
            "cannot start a thread: raise TasksMax= of the service, or 'ulimit -u'"};
  }
  return {Errc::kInternal, fmt::format("unexpected: {}", what)};
}

int complain(const Error& error) {
  print_fatal(fmt::format("logd: {}\n", error.message()));
  return exit_code(error);
}

int recover(const Command& command) {
  const auto done = recover_groups(
      command.recover,
      {.data = command.settings.options.data,
       .now = read_clocks(),
       .read_file =
           [](const std::string& file) { return read_small_file(file, "recovery report"); },
       .print = [](const std::string& text) { fmt::print("{}", text); },
       .warn = [](const std::string& text) { fmt::print(stderr, "logd: {}\n", text); }});
  return done ? 0 : complain(done.error());
}

int restore(const Command& command) {
  const Options& options = command.settings.options;
  CopyableFunction<void(const std::string&)> progress;
  if (::isatty(STDERR_FILENO) == 1) {
    progress = [](const std::string& text) { fmt::print(stderr, "\r\033[K{}", text); };
  }
  // Line-buffer stdout even if it is redirected to a file.
  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  const auto done =
      run_restore(command.restore,
                  {.data = options.data,
                   .token_file = options.token_file,
                   .key_file = options.backup_key_file,
                   .backup_url = options.backup_url,
                   .now = read_clocks(),
                   .make_number = generate_number,
                   .make_token = generate_token,
                   .print = [](const std::string& text) { fmt::print("{}", text); },
                   .warn = [](const std::string& text) { fmt::print(stderr, "logd: {}\n", text); },
                   .progress = progress});
  if (done) return 0;
  // A permission error may concern the backup location instead of the data directory.
  const std::string& why = done.error().message();
  const bool is_own = why.contains(options.data) && !why.contains(command.restore.url + "/");
  return complain(is_own ? explain_permission(done.error(), options.data) : done.error());
}

Result<Settings> read_settings(const CommandInput& input) {
  TRY_ASSIGN(command, parse_command_line(input));
  return std::move(command.settings);
}

// Runs until SIGTERM or SIGINT.
void serve(App& app, Signals& signals, const CommandInput& input) {
  constexpr std::chrono::seconds kTickInterval{1};
  while (true) {
    switch (signals.wait(kTickInterval)) {
      case Signals::Event::kNone:
        app.watch_directory();
        app.release_memory();
        break;
      case Signals::Event::kReload:
        app.reload(read_settings(input));
        break;
      case Signals::Event::kStop:
        return;
    }
  }
}

int run_command(int argc, char** argv, FeatureLevel max_feature_level) {
  const CommandInput input = gather_input(argc, argv);
  auto command = parse_command_line(input);
  if (!command) return complain(command.error());
  if (command->action == Action::kPrint) {
    fmt::print("{}", command->text);
    return 0;
  }
  command->settings.options.max_feature_level = max_feature_level;
  signal(SIGPIPE, SIG_IGN);
  if (command->action == Action::kRecover) return recover(*command);
  if (command->action == Action::kRestore) return restore(*command);
  // Must be created before any other thread, and outlive the App so that its destruction is also
  // time-limited.
  Signals signals(command->settings.options.shutdown_delay + App::kStopMax + kStopMargin);
  App app(std::move(command->settings));
  const auto stopping = [&signals] { return signals.wait({}) == Signals::Event::kStop; };
  if (const auto started = app.start(stopping); !started) {
    return started.error().code() == Errc::kCancelled ? 0 : complain(started.error());
  }
  serve(app, signals, input);
  app.shed_traffic();
  // Exit without cleanup if the shutdown timed out. All acknowledged records are on disk.
  if (!app.stop()) std::_Exit(0);
  return 0;
}

}  // namespace

int run(int argc, char** argv, FeatureLevel max_feature_level) {
  disable_core_dumps();
  set_fatal_message_writer(print_fatal);
  std::set_terminate(end_for_exception);
  try {
    return run_command(argc, argv, max_feature_level);
  } catch (const boost::system::system_error& error) {
    return complain(start_error(error.code(), error.what()));
  } catch (const std::system_error& error) {
    return complain(start_error(error.code(), error.what()));
  } catch (const std::bad_alloc&) {
    return report_out_of_memory();
  } catch (const std::exception& error) {
    return complain({Errc::kInternal, fmt::format("unexpected: {}", error.what())});
  }
}

}  // namespace lignum::server::logd
