// Tests the Prometheus text format.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <limits>
#include <string>

#include "server/http/api/metrics_writer.h"
#include "server/process/latencies.h"

namespace lignum::server::http::metrics_writer_test {
namespace {

std::string written_sample(double value) {
  MetricsWriter out;
  out.gauge("g", "Help", value);
  const std::string line = out.text().substr(out.text().rfind(' ') + 1);
  return line.substr(0, line.size() - 1);
}

TEST(MetricsWriter, WritesHeaderEvenWithoutSamples) {
  MetricsWriter out;
  out.begin(MetricType::kGauge, "empty", "No samples");
  out.counter("total", "One sample", 3);
  EXPECT_EQ(out.text(),
            "# HELP lignum_empty No samples\n# TYPE lignum_empty gauge\n"
            "# HELP lignum_total One sample\n# TYPE lignum_total counter\nlignum_total 3\n");
}

TEST(MetricsWriter, EscapesLabelValues) {
  MetricsWriter out;
  out.begin(MetricType::kGauge, "g", "Help")
      .add(1, {{.name = "a", .value = "x\"\\\n"}, {.name = "b", .value = ""}});
  EXPECT_THAT(out.text(), ::testing::EndsWith("\nlignum_g{a=\"x\\\"\\\\\\n\",b=\"\"} 1\n"));
}

TEST(MetricsWriter, WritesSixteenDigits) {
  EXPECT_EQ(written_sample(0), "0");
  EXPECT_EQ(written_sample(-2.5), "-2.5");
  EXPECT_EQ(written_sample(0.1 + 0.2), "0.3");
  EXPECT_EQ(written_sample(1e-6), "1e-06");
  EXPECT_EQ(written_sample(9007199254740991.0), "9007199254740991");
  EXPECT_EQ(written_sample(1e16), "1e+16");
  EXPECT_EQ(written_sample(std::numeric_limits<double>::infinity()), "+Inf");
  EXPECT_EQ(written_sample(std::numeric_limits<double>::quiet_NaN()), "NaN");
}

TEST(MetricsWriter, WritesCumulativeBuckets) {
  Histogram durations;
  durations.add(100);
  durations.add(200);
  durations.add(20'000'000);
  MetricsWriter out;
  out.histogram("h", "Help", durations);
  EXPECT_THAT(out.text(), ::testing::StartsWith("# HELP lignum_h Help\n# TYPE lignum_h histogram\n"
                                                "lignum_h_count 3\nlignum_h_sum 20.0003\n"
                                                "lignum_h_bucket{le=\"0.0001\"} 1\n"
                                                "lignum_h_bucket{le=\"0.00025\"} 2\n"));
  EXPECT_THAT(out.text(), ::testing::EndsWith("lignum_h_bucket{le=\"10\"} 2\n"
                                              "lignum_h_bucket{le=\"+Inf\"} 3\n"));
}

}  // namespace
}  // namespace lignum::server::http::metrics_writer_test
