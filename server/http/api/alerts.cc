// The routes for alerts and for metrics from logs (docs/alerts.md). The alert service checks the
// permissions, and reads and writes the JSON.

#include <algorithm>
#include <atomic>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/alerts.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/api/admin_request.h"
#include "server/http/api/metrics_writer.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "storage/parse/line_parser.h"
#include "storage/text/units.h"

namespace lignum::server::http {

namespace {

using AlertsAction = wire::AlertsRequest;

// Longer names are invalid, and must not fill the header of a request.
constexpr std::size_t kAlertNameBytesMax = 1024;

wire::Request alerts_request(AlertsAction::Action action, std::string_view name) {
  wire::Request request;
  request.mutable_alerts()->set_action(action);
  request.mutable_alerts()->set_name(std::string(name.substr(0, kAlertNameBytesMax)));
  return request;
}

Result<std::string> rule_in_body(const HandlerContext& backend, const Request& request) {
  constexpr std::size_t kRuleBodyMax = std::size_t{16} << 10;
  Content content(backend.memory);
  TRY_ASSIGN(body, content.decode(request, kRuleBodyMax));
  TRY(backend.memory.scratch(storage::parser_bytes(body)));
  return std::string(body);
}

HandlerResult forward_to_leader(const HandlerContext& backend, wire::Request request) {
  TRY_ASSIGN(body, call_for_json(backend, std::move(request)));
  return Reply{.body = std::move(body)};
}

// The internal client would give up too soon, and not notice that the caller has gone.
Result<std::string> call_this_node(const HandlerContext& backend, Exchange& exchange,
                                   wire::Request request) {
  request.set_deadline_ms(static_cast<std::uint32_t>(to_millis(kDeadlineMax)));
  const auto closed = std::make_shared<std::atomic<bool>>(false);
  const auto outcome = std::make_shared<std::promise<ServiceReply>>();
  std::future<ServiceReply> future = outcome->get_future();
  dispatch(
      backend.node,
      {.request = std::move(request), .payload = {}, .caller = exchange.caller(), .closed = closed},
      [outcome](ServiceReply reply) { outcome->set_value(std::move(reply)); });
  const std::chrono::milliseconds interval(Exchange::kPollIntervalMs);
  while (future.wait_for(interval) != std::future_status::ready) {
    if (exchange.is_open()) continue;
    *closed = true;
    return fail(Errc::kShuttingDown,
                "the node stopped before the test completed; use another node");
  }
  const ServiceReply reply = future.get();
  if (auto error = net::failure_of(reply.response)) return std::unexpected(*std::move(error));
  return json_in(backend, reply.payload.at(0));
}

Result<std::optional<std::int64_t>> backtest_time(const Request& request, std::string_view name,
                                                  WallTime now) {
  const std::optional<std::string> text = request.parameter(name);
  if (!text) return std::nullopt;
  const Result<WallTime> time = parse_time(*text, now);
  if (time) return to_micros(*time);
  return fail(Errc::kInvalidArgument, std::string(name) + ": " + time.error().message());
}

// Prometheus reserves the names that begin with "__", and rejects a whole scrape for __name__.
// Names that look like the result get the prefix too, so that no two labels end up with the same
// name.
std::string exported_label(std::string_view name) {
  constexpr std::string_view kPrefix = "exported";
  std::string_view rest = name;
  while (rest.starts_with(kPrefix)) rest.remove_prefix(kPrefix.size());
  return std::string(rest.starts_with("__") ? kPrefix : "").append(name);
}

void add_log_metric(const std::string& name, const boost::json::value& status, MetricsWriter& out) {
  out.begin(MetricType::kCounter, "log_" + name + "_total", "A metric from logs");
  for (const boost::json::value& series : status.at("series").as_array()) {
    std::vector<MetricLabel> labels;
    for (const auto& label : series.at("labels").as_object()) {
      labels.push_back({.name = exported_label(std::string(label.key())),
                        .value = std::string(label.value().as_string())});
    }
    out.add(series.at("value").to_number<double>(), labels);
  }
}

}  // namespace

HandlerResult list_alerts(const HandlerContext& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  TRY(request.check_parameters({"after"}));
  return forward_to_leader(
      backend, alerts_request(AlertsAction::LIST, request.parameter("after").value_or("")));
}

HandlerResult create_alert(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(body, rule_in_body(backend, exchange.request()));
  boost::system::error_code error;
  const boost::json::value rule = boost::json::parse(body, error);
  const auto* const name = rule.is_object() ? rule.get_object().if_contains("name") : nullptr;
  if (name == nullptr || !name->is_string()) {
    return fail(Errc::kInvalidArgument,
                R"(the body must be a JSON object such as {"name":"errors","streams":["web"]})");
  }
  wire::Request request = alerts_request(AlertsAction::CREATE, std::string(name->get_string()));
  request.mutable_alerts()->set_json(std::move(body));
  return forward_to_leader(backend, std::move(request));
}

HandlerResult serve_alert(const HandlerContext& backend, Exchange& exchange) {
  const Request& received = exchange.request();
  TRY(received.check_parameters({}));
  wire::Request request = alerts_request(
      received.method == "DELETE" ? AlertsAction::REMOVE : AlertsAction::GET, received.path.at(2));
  if (received.method == "PATCH") {
    TRY_ASSIGN(body, rule_in_body(backend, received));
    request.mutable_alerts()->set_action(AlertsAction::CHANGE);
    request.mutable_alerts()->set_json(std::move(body));
  }
  return forward_to_leader(backend, std::move(request));
}

HandlerResult serve_alert_history(const HandlerContext& backend, Exchange& exchange) {
  const Request& received = exchange.request();
  TRY(received.check_parameters({"limit"}));
  TRY_ASSIGN(limit, received.number("limit"));
  wire::Request request = alerts_request(AlertsAction::HISTORY, received.path.at(2));
  request.mutable_alerts()->set_limit(
      static_cast<std::uint32_t>(std::min<std::uint64_t>(limit.value_or(0), UINT32_MAX)));
  return forward_to_leader(backend, std::move(request));
}

HandlerResult serve_backtest(const HandlerContext& backend, Exchange& exchange) {
  const Request& received = exchange.request();
  TRY(received.check_parameters({"since", "until"}));
  const WallTime now = backend.node.router.now().wall;
  TRY_ASSIGN(since, backtest_time(received, "since", now));
  TRY_ASSIGN(until, backtest_time(received, "until", now));
  TRY_ASSIGN(rule, rule_in_body(backend, received));
  wire::Request request = alerts_request(AlertsAction::BACKTEST, {});
  request.mutable_alerts()->set_json(std::move(rule));
  if (since) request.mutable_alerts()->set_since_us(*since);
  if (until) request.mutable_alerts()->set_until_us(*until);
  TRY_ASSIGN(body, call_this_node(backend, exchange, std::move(request)));
  return Reply{.body = std::move(body)};
}

HandlerResult restrict_alerts(const HandlerContext& backend, Exchange& exchange) {
  const Request& received = exchange.request();
  TRY(received.check_parameters({}));
  TRY_ASSIGN(body, rule_in_body(backend, received));
  wire::Request request = received.path.at(1) == "receivers"
                              ? alerts_request(AlertsAction::RESTRICT_RECEIVER, received.path.at(2))
                              : alerts_request(AlertsAction::RESTRICT_OWNERS, {});
  request.mutable_alerts()->set_json(std::move(body));
  return forward_to_leader(backend, std::move(request));
}

HandlerResult list_receivers(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  return forward_to_leader(backend, alerts_request(AlertsAction::LIST_RECEIVERS, {}));
}

HandlerResult serve_log_metrics(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  // The scraper pays for the text, so one owner must not be able to exhaust its memory.
  constexpr std::size_t kOwnerBytesMax = std::size_t{8} << 20;
  std::map<std::string, std::size_t> bytes_by_owner;
  MetricsWriter out;
  std::vector<std::pair<std::string, bool>> working;
  for (bool more = true; more;) {
    wire::Request request =
        alerts_request(AlertsAction::LIST, working.empty() ? "" : working.back().first);
    request.mutable_alerts()->set_metric(true);
    TRY_ASSIGN(body, call_for_json(backend, std::move(request)));
    TRY(backend.memory.scratch(storage::parser_bytes(body)));
    const boost::json::value page = boost::json::parse(body);
    more = page.as_object().contains("more");
    for (const boost::json::value& rule : page.at("rules").as_array()) {
      const boost::json::value& status = rule.at("status");
      const auto* const owner = rule.at("owner").if_string();
      std::size_t& bytes = bytes_by_owner[owner == nullptr ? "" : std::string(*owner)];
      const bool fits = owner == nullptr || bytes < kOwnerBytesMax;
      working.emplace_back(rule.at("name").as_string(), fits && status.at("state") == "ok");
      const std::size_t before = out.text().size();
      if (fits) add_log_metric(working.back().first, status, out);
      bytes += out.text().size() - before;
      TRY(backend.memory.add(2 * (out.text().size() - before)));
    }
    // As charged by json_in(), which has added a newline.
    backend.memory.remove(2 * (body.size() - 1));
  }
  out.begin(MetricType::kGauge, "log_metric_up",
            "0 if the metric from logs is not counting, or has missed records");
  for (const auto& [name, works] : working) {
    out.add(works ? 1 : 0, {{.name = "metric", .value = name}});
  }
  return Reply{.type = "text/plain; version=0.0.4", .body = out.text()};
}

}  // namespace lignum::server::http
