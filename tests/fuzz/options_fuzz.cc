// Fuzzes logd's settings. Any configuration file, environment or value must be accepted or rejected
// with a message, and accepted settings must print as an equivalent file.

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "server/settings/command_line.h"
#include "server/settings/options.h"
#include "storage/text/units.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::options_fuzz {

namespace {

void parse_values(std::string_view text) {
  static_cast<void>(server::parse_host_port(text));
  if (const auto size = parse_size(text)) {
    const auto again = parse_size(exact_size(*size));
    CHECK(again.has_value() && *again == *size);
  }
  if (const auto duration = parse_period(text)) {
    const auto again = parse_period(exact_period(*duration));
    CHECK(again.has_value() && *again == *duration);
  }
}

}  // namespace

FUZZ_TARGET(options, bytes) {
  Input input(bytes);
  const auto kind = input.take<std::uint8_t>() % 3;
  const std::string_view text = text_of(input.rest());
  server::Settings settings;
  if (kind == 0) {
    if (!server::apply_toml(settings, text, "fuzz.toml")) return;
  } else if (kind == 1) {
    const auto equals = text.find('=');
    const std::vector<std::pair<std::string, std::string>> variables = {
        {"LOGD_" + std::string(text.substr(0, equals)),
         equals == std::string_view::npos ? "" : std::string(text.substr(equals + 1))}};
    if (!server::apply_environment(settings, variables)) return;
  } else {
    parse_values(text);
    for (const auto& info : server::setting_infos()) {
      static_cast<void>(server::apply_setting(settings, info.name, text, "fuzz"));
    }
  }
  static_cast<void>(server::validate(settings));
  const std::string printed = server::print_config(settings);
  server::Settings again;
  CHECK(server::apply_toml(again, printed, "printed.toml").has_value());
  again.sources = settings.sources;
  CHECK(server::print_config(again) == printed);
}

}  // namespace lignum::fuzz::options_fuzz
