#include "cli/commands/read_pipeline.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/commands/filter_flags.h"
#include "cli/commands/read.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "net/client/client.h"
#include "net/client/tail/pipeline_tail.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/owned_record.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/text/time_zone.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

// Moves the stages of `text`, if it has any, to `pipeline`. `label` names the argument in errors.
Result<void> take_stages(std::string& text, const std::string& label,
                         std::shared_ptr<query::Pipeline>& pipeline) {
  if (!text.contains('|')) return {};
  const auto begin = query::Pipeline::find_stages(text);
  // An argument such as path=a(b|c) is not a query, but a field and its literal value.
  if (begin ? *begin == text.size() : !text.contains(" |")) return {};
  TRY_ASSIGN(parsed, flag_value(label, query::Pipeline::parse(text)));
  if (pipeline) {
    return fail(Errc::kInvalidArgument,
                "only one argument may have pipes; write all stages in it, as in '| json | top 10 "
                "host'");
  }
  // In parentheses, `host=web1 timeout` is a query, not a field with the value "web1 timeout".
  text = parsed.has_filter() ? "(" + parsed.filter().text() + ")" : "";
  pipeline = std::make_shared<query::Pipeline>(std::move(parsed));
  return {};
}

Result<void> check_stages_of_tail(const query::Pipeline& pipeline) {
  const auto stages = pipeline.stages();
  const auto stage = std::ranges::find_if_not(stages, &query::StageSpec::is_streaming);
  if (stage == stages.end()) return {};
  if (!stage->collects()) {
    return fail(Errc::kInvalidArgument,
                "'tail' cannot run the stage 'limit'; use -n, or 'logctl read'");
  }
  return fail(Errc::kInvalidArgument,
              fmt::format("'tail' cannot run the stage '{}', which needs all records before it "
                          "prints anything; use 'logctl read', with --since for a recent range",
                          stage->name));
}

}  // namespace

Result<std::shared_ptr<query::Pipeline>> take_pipeline(FilterFlags& filters) {
  std::shared_ptr<query::Pipeline> pipeline;
  for (std::string& argument : filters.matches) {
    TRY(take_stages(argument, "'" + argument + "'", pipeline));
  }
  if (pipeline) std::erase(filters.matches, "");
  if (filters.query) TRY(take_stages(*filters.query, "--query", pipeline));
  return pipeline;
}

Result<void> resolve_pipeline(std::shared_ptr<query::Pipeline> pipeline,
                              const ReadArguments& arguments, ReadOptions& options) {
  const auto refuse = [](std::string_view why) {
    return fail(Errc::kInvalidArgument, std::string(why));
  };
  if (arguments.is_tail) TRY(check_stages_of_tail(*pipeline));
  if (options.context.any()) {
    return refuse("-A, -B and -C cannot be combined with pipes; omit them, or the stages");
  }
  if (!pipeline->columns().empty() && (arguments.record_template || arguments.fields)) {
    return refuse(
        "--format and --fields apply to records, but this pipeline returns a table; "
        "select its columns with '| fields'");
  }
  if (options.count_max) pipeline->add_limit(*options.count_max);
  options.count_max.reset();
  options.pipeline = std::move(pipeline);
  return {};
}

PipelineOutput::PipelineOutput(Session& session, const ReadOptions& options)
    : session_(session),
      options_(options),
      collects_(options.pipeline->collects()),
      zone_(options.print.zone == Zone::kLocal ? TimeZone::local() : TimeZone::utc()) {
  if (query::Columns columns = options.pipeline->columns(); !columns.empty()) {
    table_.emplace(std::move(columns), options.print);
  }
}

std::unique_ptr<Tail> PipelineOutput::attach(std::unique_ptr<Tail> records) {
  PipelineTail::Options wanted;
  wanted.stages.zone = zone_;
  // The rows of other pipelines keep their offsets and their order, so the caller finds the end.
  if (collects_ && options_.to_offset && !options_.reverse) {
    wanted.end = Offset(*options_.to_offset);
  }
  auto tail = std::make_unique<PipelineTail>(std::move(records), *options_.pipeline, wanted);
  tail_ = tail.get();
  return tail;
}

void PipelineOutput::print(const ReadRecord& row) {
  if (!table_) return;
  if (table_->is_empty()) buffered_at_ = Clock::now();
  table_->add(row);
  if (table_->is_full()) flush();
}

void PipelineOutput::keep(const ReadRecord& row, std::uint64_t rows_max) {
  kept_.emplace_back(row);
  if (kept_.size() > rows_max) kept_.pop_front();
}

void PipelineOutput::release_kept() {
  if (options_.by_event_time) std::ranges::reverse(kept_);
  std::vector<FieldView> fields;
  for (const OwnedRecord& row : kept_) print(row.view(fields));
  kept_.clear();
}

void PipelineOutput::flush() {
  if (table_) session_.terminal.data(table_->take());
}

void PipelineOutput::poll() {
  // The longer rows wait for each other, the better their columns are aligned.
  const std::chrono::milliseconds wait_max{options_.follow ? 100 : 2'000};
  if (collects_ || !table_ || table_->is_empty() || Clock::now() - buffered_at_ < wait_max) return;
  flush();
  session_.terminal.flush();
}

void PipelineOutput::print_report() {
  const query::PipelineReport report = tail_->executor().report();
  if (!report.warnings.empty() && !std::exchange(has_warned_, true)) {
    for (const std::string& warning : report.warnings) session_.terminal.error(warning);
  }
  const auto note =
      table_ && records_read() > 0 ? options_.pipeline->note_for(table_->columns()) : std::nullopt;
  if ((note || !report.hints.empty()) && !std::exchange(has_hinted_, true)) {
    if (note) session_.terminal.status(*note);
    for (const std::string& hint : report.hints) session_.terminal.status(hint);
  }
}

std::vector<query::QueriedField> PipelineOutput::missing_fields() const {
  const query::PipelineReport report = tail_->executor().report();
  std::vector<query::QueriedField> fields;
  // A pattern that found nothing explains why its fields are missing.
  if (!report.hints.empty()) return fields;
  for (const std::string& name : report.missing_fields) {
    fields.push_back({.name = name, .value = {}});
  }
  return fields;
}

}  // namespace lignum::cli
