#include "server/group/data/erasing_collector.h"

#include <memory>
#include <utility>

#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_erasure.h"
#include "storage/log/log_search.h"

namespace lignum::server {

namespace {

class ErasingCollector final : public storage::BatchCollector {
 public:
  ErasingCollector(std::shared_ptr<storage::BatchCollector> inner, OffsetSet erased)
      : inner_(std::move(inner)), erased_(std::move(erased)) {}

  [[nodiscard]] bool begin(std::shared_ptr<const columns::ColumnReader> search_index) override {
    return inner_->begin(std::move(search_index));
  }
  [[nodiscard]] bool end() override { return inner_->end(); }
  [[nodiscard]] Selection select(const RunRange& range) override {
    if (erased_.overlaps({.from = range.from, .to = range.below})) return {};
    return inner_->select(range);
  }
  [[nodiscard]] Verdict collect(const Entry& batch) override {
    Entry visible = batch;
    // The caller meets the same error in the returned batch, and reports it.
    if (!erase_records(visible, erased_)) return {.wanted = true};
    return inner_->collect(visible);
  }
  [[nodiscard]] bool ignores_until(TimeMs latest) const override {
    return inner_->ignores_until(latest);
  }
  [[nodiscard]] bool full() const override { return inner_->full(); }

 private:
  const std::shared_ptr<storage::BatchCollector> inner_;
  const OffsetSet erased_;
};

}  // namespace

std::shared_ptr<storage::BatchCollector> without_erased(
    std::shared_ptr<storage::BatchCollector> collector, const OffsetSet& erased) {
  if (erased.empty()) return collector;
  return std::make_shared<ErasingCollector>(std::move(collector), erased);
}

}  // namespace lignum::server
