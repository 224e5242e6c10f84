#include "jepsen/sim/workload/document_workload.h"

#include <fmt/format.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/proto/documents.pb.h"
#include "net/wire/call.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/group/router.h"
#include "server/service/document_json.h"
#include "server/state/meta/document_table.h"
#include "storage/format/feature_level.h"
#include "storage/text/encoding.h"

namespace lignum::jepsen {

namespace {

struct RegisterDocument {
  std::string_view id;
  // A format string for its JSON.
  std::string_view json;
};

// Indexed by kind. Settings are left out, because arbitrary values would disturb other workloads.
constexpr std::array<RegisterDocument, schema::Document::SETTING> kRegisterDocuments = {
    {{.id = "new-*", .json = R"({{"evict_after_ms":{}}})"},
     {.id = "slow", .json = R"({{"streams":["logs"],"query":"{}"}})"},
     {.id = "noise", .json = R"({{"streams":["*"],"query":"{}","drop":true}})"},
     {.id = "streams/logs", .json = R"({{"set":"{}"}})"}}};

// The values begin with digits that occur nowhere else in a document.
constexpr std::int64_t kFirstRegisterValue = 7'777'777'000'000;

std::int64_t register_value_in(std::string_view json) {
  const std::size_t at = json.find("7777777");
  if (at == std::string_view::npos) return 0;
  return parse_integer<std::int64_t>(json.substr(at, 13)).value_or(-1);
}

wire::Request register_request(std::size_t kind, wire::DocumentsRequest::Action action) {
  wire::Request request;
  request.mutable_documents()->set_kind(static_cast<wire::DocumentsRequest::Kind>(kind));
  request.mutable_documents()->set_action(action);
  request.mutable_documents()->set_id(std::string(kRegisterDocuments.at(kind).id));
  return request;
}

}  // namespace

DocumentWorkload::DocumentWorkload(World& world, SimClient& client)
    : world_(world), client_(client), random_(world.stream("documents")) {}

void DocumentWorkload::step() {
  constexpr int kStreamsMax = 4;
  if (in_flight_ || random_.chance(1, 2)) return;
  const std::size_t kind = random_.below(registers_.size());
  if (streams_ < kStreamsMax && random_.chance(1, 16)) return create_stream();
  if (random_.chance(1, 2)) return read(kind);
  change(kind, random_.chance(1, 5) ? 0 : kFirstRegisterValue + ++changes_);
}

void DocumentWorkload::send(wire::Request request,
                            CopyableFunction<void(const net::CallResult&)> done) {
  in_flight_ = true;
  net::Call call;
  call.retry = net::operation_of(request).retry;
  call.request = std::move(request);
  call.deadline = world_.now() + 5 * kSecond;
  call.done = [this, done = std::move(done)](const net::CallResult& result) {
    in_flight_ = false;
    done(result);
  };
  client_.call(std::move(call));
}

void DocumentWorkload::change(std::size_t kind, std::int64_t value) {
  wire::Request request = register_request(
      kind, value == 0 ? wire::DocumentsRequest::REMOVE : wire::DocumentsRequest::REPLACE);
  request.mutable_documents()->set_json(
      fmt::format(fmt::runtime(kRegisterDocuments.at(kind).json), value));
  send(std::move(request), [this, kind, value](const net::CallResult& result) {
    if (!result.error) {
      registers_.at(kind).acknowledged = value;
      ++world_.faults["document changed"];
    } else if (net::may_have_been_applied(*result.error)) {
      registers_.at(kind).unknown.insert(value);
    }
  });
}

void DocumentWorkload::read(std::size_t kind) {
  send(register_request(kind, wire::DocumentsRequest::GET),
       [this, kind](const net::CallResult& result) {
         if (result.error && result.error->code() != Errc::kNotFound) return;
         const std::string_view json = as_text(result.payload.bytes());
         expect(kind, register_value_in(json), "a read");
       });
}

void DocumentWorkload::create_stream() {
  wire::Request request;
  request.mutable_create_stream()->set_name(fmt::format("new-{}", ++streams_));
  request.mutable_create_stream()->set_shards(1);
  send(std::move(request), [this](const net::CallResult& result) {
    if (result.error) return;
    expect(schema::Document::POLICY, result.response.create_stream().stream().evict_after_ms(),
           "a new stream");
  });
}

void DocumentWorkload::verify(SimNode& node) {
  const server::Router& router = node.host()->router();
  const auto all = router.metadata().documents();
  for (std::size_t kind = 0; kind < registers_.size(); ++kind) {
    const schema::Document* const found =
        all->find(static_cast<schema::Document::Kind>(kind), kRegisterDocuments.at(kind).id);
    expect(kind,
           found == nullptr ? 0 : register_value_in(server::document_json(*found, *all, true)),
           fmt::format("node {}", node.number()));
    if (found != nullptr && router.metadata().feature_level() < kDocumentsLevel)
      world_.violate(Verdict::kSafety, "documents: one was stored below its feature level");
  }
}

void DocumentWorkload::expect(std::size_t kind, std::int64_t value, std::string_view observer) {
  const Register& known = registers_.at(kind);
  if (value == known.acknowledged || known.unknown.contains(value)) return;
  world_.violate(Verdict::kSafety,
                 fmt::format("documents: {} has version {} of the {} instead of {}", observer,
                             value, server::kDocumentKinds.at(kind).noun, known.acknowledged));
}

}  // namespace lignum::jepsen
