#pragma once

// The workload of the cluster simulator that checks tail cursors.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/checker/tail_order_checker.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

class Workload;

// Asks for the levels of `options` with a query, which the nodes evaluate for each record.
void ask_with_query(TailOptions& options);

// A reader that keeps changing its tail: it opens a tail, takes the cursor after any record, and
// continues from there with another tail, often on another node and with another filter.
//
// Owned by a Workload; has its own client and host. A TailOrderChecker adds the delivered records
// to the history (the record of all client operations, which is checked at the end of the run).
// When all faults have ended, the reader reads everything once more.
class ResumingReader {
 public:
  // The workload must outlive this object.
  ResumingReader(Workload& workload, HostNumber host);
  ~ResumingReader();
  ResumingReader(const ResumingReader&) = delete;
  ResumingReader& operator=(const ResumingReader&) = delete;

  // Opens tails from now on, until quiet().
  void begin();
  void quiet();
  // Called after all faults have ended. Reads to the end, first from the last cursor and then from
  // the beginning. Reports a violation if that takes too long.
  void settle();
  // False while the reads that settle() started are in progress.
  [[nodiscard]] bool idle() const { return !settle_by_; }
  // Destroys the client at the end of the run.
  void finish() { client_.reset(); }

 private:
  // A cursor, the streams that it belongs to, and the position that it stands for.
  struct ResumeState {
    std::vector<std::string> streams;
    std::optional<ShardNumber> shard;
    std::string cursor;
    ReaderPositions positions;
  };

  void start_client();
  void later();
  void go_on();
  void open();
  [[nodiscard]] ResumeState new_resume_state();
  void choose_start(ResumeState& resume_state, TailOptions& options, Wanted& wanted);
  void choose_filter(TailOptions& options, Wanted& wanted);
  void on_update(SimTail& tail);
  void take(SimTail& tail, const ::lignum::Tail::Item& item);
  void on_error(SimTail& tail, const Error& error);
  void on_end(SimTail& tail);
  // The next tail continues from the present cursor.
  void keep_cursor(const SimTail& tail);
  void leave(SimTail& tail);

  Workload& workload_;
  World& world_;
  const HostNumber host_;
  Random random_;
  std::unique_ptr<SimClient> client_;
  bool running_ = false;
  std::optional<MonotonicTime> settle_by_;
  // In settle(): the last cursor was read to the end, and everything is read once more.
  bool reads_all_ = false;

  // If empty, the next tail starts without a cursor.
  std::optional<ResumeState> resume_state_;
  // The checker of the open tail; null if no tail is open.
  std::unique_ptr<TailOrderChecker> order_checker_;
  std::uint64_t tails_ = 0;
  TailStart::Kind start_ = TailStart::Kind::kEarliest;
  std::uint64_t last_count_ = 0;
  bool follows_ = false;
  bool settled_ = false;
  // The acknowledged records when the tail was opened.
  std::map<ShardKey, Offset> ends_;
  // Records until the cursor is taken, and until the tail is closed.
  std::uint64_t cursor_in_ = 0;
  std::uint64_t leave_in_ = 0;
};

}  // namespace lignum::jepsen
