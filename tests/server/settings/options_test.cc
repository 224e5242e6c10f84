// Tests every configuration layer and the error messages for invalid settings.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <chrono>
#include <cstdint>
#include <fstream>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "server/settings/command_line.h"
#include "server/settings/options.h"
#include "storage/format/feature_level.h"
#include "storage/text/units.h"

namespace lignum::server::options_test {
namespace {

using ::testing::HasSubstr;

struct World {
  std::vector<std::pair<std::string, std::string>> environment = {};
  std::string file = {};

  [[nodiscard]] Result<Command> parse(std::vector<std::string> arguments) const {
    return parse_command_line({.arguments = std::move(arguments),
                               .environment = environment,
                               .read_file = [this](const std::string& name) -> Result<std::string> {
                                 if (name != "logd.toml")
                                   return fail(Errc::kNotFound, name + " does not exist");
                                 return file;
                               }});
  }
  [[nodiscard]] std::string error(std::vector<std::string> arguments) const {
    const auto command = parse(std::move(arguments));
    return command ? "no error" : command.error().message();
  }
};

TEST(Options, DefaultsServeOnLoopback) {
  const auto command = World{}.parse({});
  ASSERT_TRUE(command);
  EXPECT_EQ(command->action, Action::kServe);
  const Options& options = command->settings.options;
  EXPECT_EQ(options.listen, "127.0.0.1:7400");
  EXPECT_EQ(options.data, "./lignum-data");
  EXPECT_EQ(options.groups, 8U);
  EXPECT_EQ(options.stream_shards, 4U);
  EXPECT_EQ(options.stream_retention, std::chrono::days(7));
  EXPECT_FALSE(options.stream_retention_bytes);
}

TEST(Options, LaterLayersWin) {
  World world{.environment = {{"LOGD_CONFIG", "logd.toml"}, {"LOGD_GROUPS", "3"}, {"HOME", "/"}},
              .file = "groups = 2\nreactor_threads = 5\n[log]\nlevel = \"debug\"\n"};
  const auto command = world.parse({"--reactor-threads", "7"});
  ASSERT_TRUE(command) << command.error().message();
  EXPECT_EQ(command->settings.options.groups, 3U);
  EXPECT_EQ(command->settings.options.reactors, 7U);
  EXPECT_EQ(command->settings.options.log_level, "debug");
  EXPECT_EQ(command->settings.sources.at("groups"), "LOGD_GROUPS");
  EXPECT_EQ(command->settings.sources.at("reactor_threads"), "--reactor-threads");
  EXPECT_EQ(command->settings.sources.at("log.level"), "logd.toml:4");
}

TEST(Options, PrintedConfigurationParsesBackToTheSame) {
  World world{.file =
                  "data = \"/srv/a \\\"b\\\"\"\n[streams]\nretention = \"forever\"\n"
                  "retention_bytes = \"3GiB\"\n"};
  const auto printed =
      world.parse({"--config=logd.toml", "--print-config", "--log-format", "json"});
  ASSERT_TRUE(printed) << printed.error().message();
  EXPECT_EQ(printed->action, Action::kPrint);
  EXPECT_THAT(printed->text, HasSubstr("# default"));
  EXPECT_THAT(printed->text, HasSubstr("# logd.toml:3"));
  EXPECT_THAT(printed->text, HasSubstr("# --log-format"));
  Settings again;
  const auto applied = apply_toml(again, printed->text, "printed");
  ASSERT_TRUE(applied) << applied.error().message() << printed->text;
  EXPECT_EQ(again.options.data, "/srv/a \"b\"");
  EXPECT_FALSE(again.options.stream_retention);
  EXPECT_EQ(again.options.stream_retention_bytes, std::uint64_t{3} << 30);
  EXPECT_EQ(again.options.log_format, LogFormat::kJson);
}

TEST(Options, UnknownNamesAreRejectedWithSuggestion) {
  EXPECT_EQ(World{}.error({"--lsten", "x"}), "unknown flag '--lsten'; did you mean '--listen'?");
  EXPECT_EQ(World{}.error({"--zzzzzzzzzzzzzz"}),
            "unknown flag '--zzzzzzzzzzzzzz'; see logd --help");
  World world{.environment = {{"LOGD_LISTN", "x"}}};
  EXPECT_EQ(world.error({}),
            "environment: unknown variable 'LOGD_LISTN'; did you mean 'LOGD_LISTEN'?");
  world = {.file = "groups = 1\n\n[log]\nlevle = \"info\"\n"};
  EXPECT_EQ(world.error({"--config", "logd.toml"}),
            "logd.toml:4: unknown setting 'log.levle'; did you mean 'log.level'?");
  world = {.file = "[lgo]\nlevel = \"info\"\n"};
  EXPECT_THAT(world.error({"--config", "logd.toml"}), HasSubstr("logd.toml:1: unknown setting"));
}

TEST(Options, InvalidValuesReportExpectedFormat) {
  EXPECT_EQ(World{}.error({"--groups", "0"}),
            "--groups: groups: '0' is not an integer from 1 to 1024");
  EXPECT_EQ(World{}.error({"--listen", "7400"}),
            "--listen: listen: '7400' is not an address: use HOST:PORT, such as 127.0.0.1:7400, "
            "[::1]:7400 or localhost:7400");
  EXPECT_EQ(World{}.error({"--log-level", "loud"}),
            "--log-level: log.level: 'loud' is not one of trace, debug, info, warn, error");
  EXPECT_EQ(World{}.error({"--log-format", "xml"}),
            "--log-format: log.format: 'xml' is not one of human, json, logfmt");
  EXPECT_THAT(World{}.error({"--streams-retention", "7 fortnights"}),
              HasSubstr("is not a duration"));
  EXPECT_THAT(World{}.error({"--streams-retention", "0s"}), HasSubstr("would keep nothing"));
  EXPECT_THAT(World{}.error({"--streams-retention-bytes", "many"}), HasSubstr("is not a size"));
  EXPECT_THAT(World{}.error({"--streams-retention-bytes", "0"}), HasSubstr("would keep nothing"));
  EXPECT_THAT(World{}.error({"--data", ""}), HasSubstr("data: the path must not be empty"));
  EXPECT_THAT(World{}.error({"stray"}), HasSubstr("see logd --help"));
  EXPECT_THAT(World{}.error({"--config", "gone.toml"}), HasSubstr("gone.toml does not exist"));
  World world{.environment = {{"LOGD_INSECURE", "maybe"}}};
  EXPECT_EQ(world.error({}), "LOGD_INSECURE: insecure: 'maybe' is neither true nor false");
  world = {.file = "groups = \n"};
  EXPECT_THAT(world.error({"--config", "logd.toml"}), HasSubstr("logd.toml:1: "));
  world = {.file = "groups = [1]\n"};
  EXPECT_EQ(world.error({"--config", "logd.toml"}),
            "logd.toml:1: groups must be a single string, integer or boolean");
}

TEST(Options, ACertificateNeedsItsKey) {
  EXPECT_THAT(World{}.error({"--tls-cert-file", "a.pem"}),
              HasSubstr("--tls-cert-file: tls.cert_file: a certificate needs its key"));
  EXPECT_THAT(World{}.error({"--tls-key-file", "a.pem"}),
              HasSubstr("--tls-key-file: tls.key_file: "));
  EXPECT_THAT(World{}.error({"--tls-public-cert-file", "a.pem"}), HasSubstr("tls.public_key_file"));
  EXPECT_EQ(World{}.error({"--tls-cert-file", "a.pem", "--tls-key-file", "b.pem"}), "no error");
}

TEST(Options, ExternalKafkaAddressUsesTheOrdinalOfTheAdvertisedHost) {
  const HostPort address = external_kafka_address("kafka-{ordinal}.example:91{ordinal}",
                                                  {.host = "eu1-lignum-12.nodes3"})
                               .value();
  EXPECT_EQ(address.host, "kafka-12.example");
  EXPECT_EQ(address.port, 9112);
  for (const char* host : {"10.0.0.1", "fd00::1", "lignum.zone1"}) {
    EXPECT_FALSE(external_kafka_address("kafka-{ordinal}:9094", {.host = host})) << host;
    EXPECT_TRUE(external_kafka_address("kafka:9094", {.host = host})) << host;
  }
}

TEST(Options, EachPeerNeedsItsOwnExternalKafkaAddress) {
  const auto error = [](const char* pattern, const std::string& peer) {
    return World{}.error({"--advertise", "node1:7400", "--token-file", "token", "--peers",
                          "node1:7400," + peer, "--kafka-external-listen", "0.0.0.0:9094",
                          "--kafka-external-address", pattern});
  };
  EXPECT_EQ(error("localhost:910{ordinal}", "node2:7400"), "no error");
  EXPECT_THAT(error("localhost:9094", "node2:7400"), HasSubstr("use {ordinal}"));
  EXPECT_THAT(error("localhost:910{ordinal}", "other:7400"), HasSubstr("'other' has no ordinal"));
  EXPECT_THAT(error("localhost:910{ordinal}", "other1:7400"), HasSubstr("the same ordinal"));
  EXPECT_THAT(error("localhost:910{ordinal}", "node10:7400"),
              HasSubstr("'localhost:91010' is not"));
  EXPECT_THAT(error("{pod}:910{ordinal}", "node2:7400"), HasSubstr("is not an address"));
  EXPECT_THAT(World{}.error({"--kafka-external-listen", "0.0.0.0:9094"}),
              HasSubstr("and kafka.external_address"));
}

TEST(Options, ReactorThreadsAreAutomaticByKeywordOnly) {
  World world{.file = "reactor_threads = 2\n"};
  const auto command = world.parse({"--config", "logd.toml", "--reactor-threads", "auto"});
  ASSERT_TRUE(command) << command.error().message();
  EXPECT_FALSE(command->settings.options.reactors);
  EXPECT_EQ(world.error({"--reactor-threads", "0"}),
            "--reactor-threads: reactor_threads: '0' is not an integer from 1 to 256, or auto");
}

TEST(Options, SnapshotRateHasAMinimumOrIsUnlimited) {
  World world;
  const auto rate = [&world](const char* text) {
    return world.parse({"--cluster-snapshot-rate", text}).value().settings.options.snapshot_rate;
  };
  EXPECT_EQ(rate("500MiB/s"), 500U << 20U);
  EXPECT_FALSE(rate("unlimited"));
  EXPECT_THAT(world.error({"--cluster-snapshot-rate", "1MiB/s"}), HasSubstr("at least 2MiB/s"));
}

TEST(Options, OffOverridesSyslogAddresses) {
  World world{.file = "[syslog]\nudp = \":514\"\ntcp = \":514\"\ntls = \":6514\"\n"};
  const auto command = world.parse(
      {"--config", "logd.toml", "--syslog-udp=off", "--syslog-tcp=off", "--syslog-tls=off"});
  ASSERT_TRUE(command) << command.error().message();
  EXPECT_EQ(count_changed(command->settings.options), 0U);
  EXPECT_THAT(print_config(command->settings), HasSubstr("udp = \"off\""));
}

TEST(Options, ClusterKeyIsNotBlamedForAnotherError) {
  EXPECT_THAT(World{}.error({"restore", "--cluster-key", "k"}), HasSubstr("URL is required"));
}

TEST(Options, PartialRestoreCannotReplaceTheCluster) {
  const auto command = World{}.parse({"restore", "--stream", "a", "--stream", "b*", "/backups"});
  ASSERT_TRUE(command) << command.error().message();
  EXPECT_THAT(command->restore.streams, ::testing::ElementsAre("a", "b*"));
  for (const char* const flag : {"--stream=a", "--skip-offloaded"}) {
    EXPECT_THAT(World{}.error({"restore", "/backups", flag, "--old-cluster-is-gone"}),
                HasSubstr("excludes"));
  }
}

TEST(Options, RestoreOfStreamsCannotSkipOffloadedRecords) {
  EXPECT_THAT(World{}.error({"restore", "/backups", "--skip-offloaded", "--stream", "a"}),
              HasSubstr("excludes"));
}

TEST(Options, FlagOverridesBooleanFromConfigFile) {
  World world{.file = "insecure = true\n"};
  const auto command = world.parse({"--config", "logd.toml", "--insecure=false"});
  ASSERT_TRUE(command) << command.error().message();
  EXPECT_FALSE(command->settings.options.insecure);
  EXPECT_EQ(command->settings.sources.at("insecure"), "--insecure");
  EXPECT_EQ(World{}.error({"--insecure=maybe"}),
            "--insecure: insecure: 'maybe' is neither true nor false");
}

TEST(Options, CheckConfigVersionAndHelp) {
  World world{.file = "groups = 2\n"};
  const auto checked = world.parse({"check-config", "--config", "logd.toml"});
  ASSERT_TRUE(checked) << checked.error().message();
  EXPECT_EQ(checked->action, Action::kPrint);
  EXPECT_THAT(checked->text, HasSubstr("is valid"));
  const auto version = world.parse({"--version"});
  ASSERT_TRUE(version);
  EXPECT_EQ(version->text,
            fmt::format("logd {} (feature level {}, protocol {})\n", server_version(),
                        kMaxFeatureLevel.value(), net::kProtocolVersion));
  const auto help = world.parse({"--help"});
  ASSERT_TRUE(help);
  EXPECT_THAT(help->text, HasSubstr("Exit status"));
  EXPECT_THAT(help->text, HasSubstr("LOGD_STREAMS_RETENTION"));
}

TEST(Options, RecoverGroup) {
  World world{.file = ""};
  const auto facts = world.parse({"recover-group", "--data", "/d", "--group", "3"});
  ASSERT_TRUE(facts) << facts.error().message();
  EXPECT_EQ(facts->action, Action::kRecover);
  EXPECT_EQ(facts->settings.options.data, "/d");
  EXPECT_EQ(facts->recover.group, 3U);
  EXPECT_TRUE(facts->recover.survivors.empty());
  const auto plan = world.parse({"recover-group", "--survivors", "a", "b", "--dry-run"});
  ASSERT_TRUE(plan) << plan.error().message();
  EXPECT_THAT(plan->recover.survivors, ::testing::ElementsAre("a", "b"));
  EXPECT_TRUE(plan->recover.dry_run);
  EXPECT_EQ(plan->recover.group, std::nullopt);
  EXPECT_THAT(world.error({"recover-group", "--survivor", "a"}),
              HasSubstr("did you mean '--survivors'"));
  EXPECT_THAT(world.error({"recover-group", "--group", "x"}), HasSubstr("--group"));
  // These flags are invalid without the subcommand.
  EXPECT_THAT(world.error({"--dry-run"}), HasSubstr("--dry-run"));
}

TEST(Options, SizesAndDurations) {
  EXPECT_EQ(parse_size("64MiB"), std::uint64_t{64} << 20);
  EXPECT_EQ(parse_size("1GB"), 1'000'000'000U);
  EXPECT_EQ(parse_size("4096"), 4096U);
  EXPECT_FALSE(parse_size("99999999999TiB"));
  EXPECT_EQ(parse_period("90m"), std::chrono::minutes(90));
  EXPECT_EQ(parse_period("1h30m"), std::chrono::minutes(90));
  EXPECT_EQ(parse_size("1.5 GiB"), std::uint64_t{3} << 29);
  EXPECT_EQ(parse_rate(exact_size(100'001) + "/s"), 100'001U);
  EXPECT_FALSE(parse_period("90"));
  EXPECT_EQ(exact_size(std::uint64_t{3} << 20), "3MiB");
  EXPECT_EQ(exact_period(std::chrono::hours(36)), "36h");
}

TEST(Options, ReportsOverflowWithLimit) {
  constexpr const char* kLimit = "at most 9223372036854775807 bytes, one less than 8EiB";
  for (const char* size : {"16EiB", "8EiB", "99999999999999TiB", "9223372036854775808",
                           "18446744073709551615", "99999999999999999999999 kB"}) {
    const auto parsed = parse_size(size);
    ASSERT_FALSE(parsed) << size;
    EXPECT_EQ(parsed.error().message(), fmt::format("'{}' is too large: {}", size, kLimit));
  }
  EXPECT_EQ(parse_size("7EiB"), std::uint64_t{7} << 60);
  EXPECT_EQ(exact_size(std::uint64_t{7} << 60), "7EiB");
  EXPECT_EQ(parse_size("2PB"), 2'000'000'000'000'000U);
  EXPECT_THAT(parse_size("99999999999999999999999 parsecs").error().message(),
              HasSubstr("is not a size"));
  const auto days = parse_period("999999999999d");
  ASSERT_FALSE(days);
  EXPECT_EQ(days.error().message(), "'999999999999d' is too large: at most 106751991167d");
  EXPECT_EQ(parse_period("106751991167d"), std::chrono::days(106'751'991'167));
}

// With a larger value, the node would accept the setting and then reject every stream.
TEST(Options, RetentionBytesMustFitInInt64) {
  const auto of = [](const char* text) {
    return World{}.parse({"--streams-retention-bytes", text});
  };
  const auto largest = of("9223372036854775807");
  ASSERT_TRUE(largest) << largest.error().message();
  EXPECT_EQ(largest->settings.options.stream_retention_bytes, 9'223'372'036'854'775'807U);
  for (const char* text : {"9223372036854775808", "18446744073709551615"}) {
    const auto refused = of(text);
    ASSERT_FALSE(refused) << text;
    EXPECT_EQ(refused.error().code(), Errc::kInvalidArgument);
    EXPECT_THAT(refused.error().message(),
                ::testing::AllOf(HasSubstr("streams.retention_bytes"), HasSubstr("is too large")));
  }
}

TEST(Options, RejectsEmptyConfigFlag) {
  EXPECT_EQ(World{}.error({"--config", ""}), "--config requires a file name");
  EXPECT_EQ(World{}.error({"check-config", "--config", ""}), "--config requires a file name");
  World world{.environment = {{"LOGD_CONFIG", ""}}};
  EXPECT_EQ(world.error({}), "no error");
}

TEST(Options, TextWithoutQuotesIsExplained) {
  const auto error_of = [](const char* file) {
    return World{.file = file}.error({"--config", "logd.toml"});
  };
  constexpr const char* kHint = "; strings must be quoted, as in listen = \"127.0.0.1:7400\"";
  for (const char* file : {"listen = 127.0.0.1:7711\n", "groups = 1\ndata = /srv/lignum\n",
                           "[log]\nlevel = info", "[streams]\nretention = 30d\n"}) {
    EXPECT_THAT(error_of(file), ::testing::EndsWith(kHint)) << file;
  }
  for (const char* file : {"data = \"/srv\n", "groups = \n", "groups = # none\n", "groups\n"}) {
    EXPECT_THAT(error_of(file), ::testing::Not(HasSubstr("must be quoted"))) << file;
  }
}

TEST(Options, CheckConfigCountsValuesThatDiffer) {
  World world{.file = "groups = 8\nlisten = \"127.0.0.1:7400\"\nreactor_threads = 2\n"};
  const auto checked = world.parse({"check-config", "--config", "logd.toml"});
  ASSERT_TRUE(checked) << checked.error().message();
  EXPECT_THAT(checked->text, HasSubstr("(1 of " + std::to_string(setting_infos().size()) +
                                       " settings differs from the defaults)"));
  world.file = "groups = 8\n";
  EXPECT_THAT(world.parse({"check-config", "--config", "logd.toml"})->text,
              HasSubstr("(0 of " + std::to_string(setting_infos().size()) +
                        " settings differ from the defaults)"));
}

TEST(ConfigFile, ReadErrorsNameFileAndCause) {
  const std::string directory = ::testing::TempDir();
  const auto refused = [](const std::string& name, const std::string& why) {
    const auto text = read_config_file(name);
    ASSERT_FALSE(text) << name;
    EXPECT_EQ(text.error().code(), Errc::kInvalidArgument);
    EXPECT_EQ(text.error().message(),
              fmt::format("cannot read the configuration file '{}': {}", name, why));
  };
  refused(directory, "Is a directory");
  refused(directory + "/gone.toml", "No such file or directory");
  // Reading at 0 is an EIO there.
  refused("/proc/self/mem", "Input/output error");
  refused("/dev/zero", "it is larger than 1048576 bytes; check the file name");
  const std::string name = directory + "/options_tests.toml";
  std::ofstream(name) << "groups = 1\n";
  EXPECT_EQ(read_config_file(name), "groups = 1\n");
}

// Found by fuzz_options: such a value printed as a file that could not be read back.
TEST(Options, ValuesAreOneLineOfText) {
  for (const std::string_view value : {"a\nb", "a\xFF", "\x7F", "\xC0\xAF", "\xED\xA0\x80"}) {
    Settings settings;
    const auto applied = apply_setting(settings, "data", value, "LOGD_DATA");
    ASSERT_FALSE(applied.has_value());
    EXPECT_THAT(applied.error().message(), ::testing::HasSubstr("UTF-8"));
  }
  Settings settings;
  ASSERT_TRUE(apply_setting(settings, "data", "/d\xC3\xA4\xE2\x82\xAC\xF0\x9F\x98\x80 \"\\", "x")
                  .has_value());
  Settings again;
  ASSERT_TRUE(apply_toml(again, print_config(settings), "printed").has_value());
  EXPECT_EQ(again.options.data, settings.options.data);
}

}  // namespace
}  // namespace lignum::server::options_test
