#pragma once

// The client of the `jepsen live` workload that appends through a `logctl append` child process. It
// adds each acknowledged line to the history that the checker verifies after the run.

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/workload.h"
#include "raft/base/payload.h"

namespace lignum::jepsen::live {

// Models `service | logctl append`: periodically writes a line to logctl, which must store every
// line however long the cluster is unavailable. Not thread-safe.
class Pipe {
 public:
  Pipe(const Workload::Options& options, Recorder& recorder);

  // Writes lines until `stop` is signaled, then closes the pipe and waits for logctl to exit.
  void write_until(StopSignal& stop);

 private:
  void write_line();
  // Notes the acknowledgements that logctl has printed.
  void take_acks();
  void take_ack(std::string_view ack);

  const Workload::Options& options_;
  Recorder& recorder_;
  const std::uint32_t number_;
  cluster::Process logctl_;
  struct Line {
    Moment written = 0;
    // After a retry a later line may be acknowledged before an earlier one.
    bool acked = false;
  };
  std::vector<Line> lines_;
  // Number of acknowledged lines.
  std::size_t acked_ = 0;
  // An incomplete line of output.
  std::string rest_;
};

// Extracts the record's unique ID, a client and a sequence number, from the bytes of a record that
// a Writer or a Pipe has appended.
[[nodiscard]] Value value_in(Bytes bytes);

}  // namespace lignum::jepsen::live
