// The feature "kafka" (docs/reference/kafka.md). A run is one kcat process that produces
// kRunRecords records to one partition, with idempotence. Another kcat consumes all partitions in a
// consumer group, and is replaced regularly, so that its successor depends on the committed
// offsets.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <signal.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/live/disk_and_network.h"
#include "jepsen/live/features/feature.h"
#include "jepsen/live/final_reads.h"
#include "jepsen/live/operator.h"
#include "jepsen/live/process.h"
#include "jepsen/live/workload.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/format/decoded_record.h"

namespace lignum::jepsen::live {

namespace {

class KafkaFeature final : public Feature {
 public:
  explicit KafkaFeature(const FeatureContext& context)
      : context_(context), stream_(context.admin.create_stream("kafka", kPartitions)) {
    if (run_for({.command = {"/usr/bin/env", "kcat", "-V"}}, cluster::kPatience).exit_code != 0) {
      give_up("the feature 'kafka' needs kcat; install it, or list the other features");
    }
    std::string settings = fmt::format(
        "bootstrap.servers={}\nsocket.timeout.ms=10000\nreconnect.backoff.max.ms=1000\n",
        fmt::join(context.admin.endpoints(), ","));
    const auto login = parse_connection_string(context.admin.add_user(
        "kafka", {"--write", stream_.name, "--read", stream_.name, "--group", kGroup}));
    if (login) {
      const std::filesystem::path authority = context.directory / "ca.pem";
      cluster::write_file(authority, context.admin.set_up({"cluster", "certificate"}) + "\n");
      settings += fmt::format(
          "security.protocol=SASL_SSL\nssl.ca.location={}\nsasl.mechanism=PLAIN\n"
          "sasl.username={}\nsasl.password={}\n",
          authority.string(), login->user, login->key);
    }
    cluster::write_file(context.directory / "kcat.conf", settings);
  }

  void run_until(StopSignal& stop) override {
    while (stop.wait_for(kLinePause)) produce();
    consumed_during_faults_ = consumed_[0].size() + consumed_[1].size();
  }

  Result<void> verify() override {
    std::vector<Numbers> logs(kPartitions);
    TRY(read_replicas(context_.live_cluster, stream_, [&](const Replica& replica) -> Result<void> {
      Numbers& log = logs[replica.shard.value()];
      log.clear();
      TRY(read_shard(replica.client, stream_, replica.shard,
                     [&](const ReadRecord& record) { log.push_back(number_in(record)); }));
      check_runs(replica, log);
      return {};
    }));
    const bool finished = eventually(kCatchUpTimeout, [&] {
      consume();
      return consumed_[0].size() >= logs[0].size() && consumed_[1].size() >= logs[1].size();
    });
    stop_consumer();
    if (!finished) return fail(Errc::kTimeout, "the consumer group does not reach the end");
    if (consumed_ != logs) violate("the consumer group has read other records than the log has");
    return {};
  }

  [[nodiscard]] std::vector<Count> counts() const override {
    return {
        {.value = successes_ * kRunRecords, .what = "records of successful runs", .required = true},
        {.value = runs_.size() - successes_, .what = "failed runs"},
        {.value = consumed_during_faults_, .what = "records consumed", .required = true},
        {.value = repeated_, .what = "consumed again"}};
  }

 private:
  // A record's value begins with its number. Run R has the numbers from R * kRunRecords on.
  using Numbers = std::vector<std::uint64_t>;
  static constexpr std::uint64_t kUnreadable = ~std::uint64_t{0};
  static constexpr const char* kGroup = "jepsen";
  static constexpr std::uint32_t kPartitions = 2;
  static constexpr std::uint64_t kRunRecords = 50;
  // The consumer exits by itself. After SIGTERM, kcat may commit a record without printing it.
  static constexpr const char* kConsumerRecords = "230";
  static constexpr std::chrono::milliseconds kLinePause{50};
  static constexpr std::chrono::seconds kExitTimeout{20};
  // Longer than the session of a killed consumer and the timeouts of its successor.
  static constexpr std::chrono::seconds kCatchUpTimeout{90};

  static std::uint64_t number_in(const ReadRecord& record) {
    std::istringstream text{std::string(as_text(record.value))};
    std::uint64_t number = 0;
    return text >> number ? number : kUnreadable;
  }

  void violate(const std::string& what) const { context_.recorder.violate("kafka: " + what); }

  // Only the errors of the newest process with this name are kept.
  [[nodiscard]] std::unique_ptr<cluster::Process> kcat(std::string_view name,
                                                       std::vector<std::string> words) const {
    const std::filesystem::path errors = context_.directory / fmt::format("kcat-{}.log", name);
    cluster::write_file(errors, "");
    // With -E, kcat continues while all nodes are down.
    words.insert(words.begin(),
                 {"/usr/bin/env", "kcat", "-E", "-F", context_.directory / "kcat.conf"});
    return std::make_unique<cluster::Process>(
        cluster::ProcessOptions{.command = std::move(words), .errors = errors});
  }

  void produce() {
    const std::uint64_t run = runs_.size();
    const auto producer =
        kcat("producer", {"-P", "-t", stream_.name, "-p", std::to_string(run % kPartitions), "-X",
                          "enable.idempotence=true", "-X", "message.timeout.ms=15000"});
    StopSignal never;
    bool written = true;
    for (std::uint64_t i = 0; i < kRunRecords && never.wait_for(kLinePause); ++i) {
      // kcat reads its input in blocks of 1 KiB, so short lines would form a single batch.
      written = producer->write(fmt::format("{:.<300}\n", run * kRunRecords + i)) && written;
      consume();
    }
    producer->close_input();
    std::optional<cluster::Ending> ending;
    static_cast<void>(eventually(kExitTimeout, [&] {
      consume();
      ending = producer->wait(kLinePause);
      return ending.has_value();
    }));
    runs_.push_back(written && ending && ending->exit_code == 0);
    if (runs_.back()) ++successes_;
  }

  // Takes the consumer's new output, and starts a consumer if none runs.
  void consume() {
    if (consumer_ && consumer_->wait(std::chrono::milliseconds(0))) stop_consumer();
    if (!consumer_) {
      consumer_ =
          kcat("consumer", {"-G", kGroup, "-c", kConsumerRecords, "-u", "-f", "%p %o %s\\n", "-X",
                            "auto.offset.reset=earliest", "-X", "session.timeout.ms=10000", "-X",
                            "auto.commit.interval.ms=1000", stream_.name});
    }
    take_output(std::chrono::milliseconds(0));
  }

  void stop_consumer() {
    if (!consumer_) return;
    consumer_->send_signal(SIGKILL);
    take_output(kExitTimeout);
    consumer_.reset();
    output_.clear();
  }

  // Reads until the end of the output, or for `time`.
  void take_output(std::chrono::milliseconds time) {
    static_cast<void>(consumer_->read_until("\n\n", time));
    output_ += consumer_->take_output();
    const std::size_t whole = output_.rfind('\n') + 1;
    std::istringstream lines(output_.substr(0, whole));
    output_.erase(0, whole);
    for (std::string line; std::getline(lines, line);) take_record(line);
  }

  void take_record(const std::string& line) {
    std::istringstream words(line);
    std::size_t partition = 0;
    std::size_t offset = 0;
    std::uint64_t number = 0;
    if (!(words >> partition >> offset >> number) || partition >= kPartitions) {
      return violate("the consumer printed: " + line);
    }
    Numbers& seen = consumed_[partition];
    if (offset < seen.size()) {
      ++repeated_;
      if (seen[offset] == number) return;
      return violate(fmt::format("offset {} of partition {} has changed", offset, partition));
    }
    if (offset > seen.size()) {
      violate(fmt::format("the consumer group skipped offsets {} to {} of partition {}",
                          seen.size(), offset - 1, partition));
    }
    seen.resize(offset, kUnreadable);
    seen.push_back(number);
  }

  // After a failed delivery librdkafka changes its epoch, so failed runs may have duplicates.
  void check_runs(const Replica& replica, const Numbers& log) const {
    std::vector<Numbers> stored(runs_.size());
    for (const std::uint64_t number : log) {
      if (number / kRunRecords >= runs_.size()) return violate("a record was never produced");
      stored[number / kRunRecords].push_back(number % kRunRecords);
    }
    Numbers expected;
    for (std::uint64_t i = 0; i < kRunRecords; ++i) expected.push_back(i);
    for (std::size_t run = replica.shard.value(); run < runs_.size(); run += kPartitions) {
      if (!runs_[run] || stored[run] == expected) continue;
      violate(fmt::format("run {} produced records 0 to {}, but node {} has [{}]", run,
                          kRunRecords - 1, replica.node, fmt::join(stored[run], " ")));
    }
  }

  const FeatureContext& context_;
  const AuditedStream stream_;
  // Whether each run has succeeded.
  std::vector<bool> runs_;
  std::uint64_t successes_ = 0;
  std::unique_ptr<cluster::Process> consumer_;
  // An incomplete line of the consumer.
  std::string output_;
  // By partition and offset.
  std::vector<Numbers> consumed_ = std::vector<Numbers>(kPartitions);
  std::uint64_t consumed_during_faults_ = 0;
  std::uint64_t repeated_ = 0;
};

}  // namespace

std::unique_ptr<Feature> make_kafka(const FeatureContext& context) {
  return std::make_unique<KafkaFeature>(context);
}

}  // namespace lignum::jepsen::live
