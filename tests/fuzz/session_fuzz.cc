// Fuzzes ServerSession. The input is a script of client and server events: raw bytes, well-framed
// messages with arbitrary content, replies in any order, ticks, draining and partial writes.

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/message_framing.h"
#include "net/wire/resource_budget.h"
#include "net/wire/server_session.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::session_fuzz {

namespace {

net::ServerSession::Options small_bounds() {
  net::ServerSession::Options options;
  options.limits = {.header_bytes_max = 2048, .message_bytes_max = std::size_t{64} << 10};
  options.outstanding_max = 4;
  options.outstanding_bytes_max = std::size_t{32} << 10;
  options.output_bytes_max = std::size_t{16} << 10;
  options.output_bytes_hard_max = std::size_t{64} << 10;
  options.budgets.memory = net::Budget({.name = "memory", .units = std::size_t{96} << 10});
  return options;
}

class FuzzScript {
 public:
  explicit FuzzScript(Bytes script) : script_(script) {}

  void run() {
    while (!script_.empty() && !over_) step();
    CHECK(session_.outstanding() == taken_.size());
  }

 private:
  void step() {
    switch (script_.take<std::uint8_t>() % 7) {
      case 0:
        return put(script_.take_bytes(script_.take<std::uint16_t>()));
      case 1:
        return hello();
      case 2:
        return request(script_.take_bytes(script_.take<std::uint8_t>()));
      case 3:
        return answer(script_.take<std::uint16_t>());
      case 4:
        return take_output(script_.take<std::uint16_t>());
      case 5:
        now_ += script_.take<std::uint8_t>() * kSecond;
        over_ = session_.on_tick(now_);
        CHECK(!over_ || session_.broken().has_value());
        return;
      default:
        if (script_.take<std::uint8_t>() == 0) session_.drain();
        session_.release_idle();
    }
  }

  void put(Bytes bytes) {
    while (!bytes.empty() && session_.wants_read()) {
      const auto space = session_.prepare();
      CHECK(!space.empty());
      CHECK(session_.handshaken() || space.size() <= (std::size_t{64} << 10));
      const std::size_t n = std::min(space.size(), bytes.size());
      std::ranges::copy(bytes.first(n), space.begin());
      session_.commit(n);
      bytes = bytes.subspan(n);
      take_requests();
    }
  }

  void take_requests() {
    while (auto incoming = session_.next_request()) {
      if (!session_.handshaken()) {
        CHECK(incoming->request.has_hello());
        session_.accept_client();
        continue;
      }
      CHECK(incoming->request.id() != 0);
      CHECK(std::ranges::find(taken_, incoming->request.id()) == taken_.end());
      taken_.push_back(incoming->request.id());
      memory_[taken_.back()] = std::move(incoming->memory);
    }
    CHECK(taken_.size() <= options_.outstanding_max);
  }

  void hello() {
    wire::Request request;
    request.set_id(1);
    request.mutable_hello()->set_protocol_version(net::kProtocolVersion);
    put(net::encode_message(request, {}));
  }

  // Input that parses is sent as a separate message, so that the fuzzer gets past the checksum.
  void request(Bytes header) {
    wire::Request request;
    if (!request.ParseFromArray(header.data(), static_cast<int>(header.size()))) return;
    put(net::encode_message(request, {}));
  }

  void answer(std::size_t payload_bytes) {
    if (taken_.empty()) return;
    const std::uint64_t id = taken_[payload_bytes % taken_.size()];
    std::erase(taken_, id);
    wire::Response response;
    response.mutable_stat();
    session_.reply(id, std::move(response), {Payload(std::vector<std::byte>(payload_bytes))},
                   std::move(memory_[id]));
    // Otherwise the next read arrives while requests are pending.
    if (payload_bytes % 2 == 0) take_requests();
  }

  void take_output(std::size_t bytes) {
    std::array<Bytes, 3> buffers;
    const std::size_t count = session_.output(buffers);
    std::size_t there = 0;
    for (std::size_t i = 0; i < count; ++i) {
      CHECK(!buffers[i].empty());
      there += buffers[i].size();
    }
    CHECK(there <= session_.output_bytes());
    session_.sent(std::min(there, bytes));
    take_requests();
    over_ = session_.finished();
  }

  Input script_;
  const net::ServerSession::Options options_ = small_bounds();
  net::ServerSession session_{options_, [] {}};
  std::map<std::uint64_t, std::shared_ptr<net::Grant>> memory_;
  std::vector<std::uint64_t> taken_;
  MonotonicTime now_;
  bool over_ = false;
};

}  // namespace

FUZZ_TARGET(session, input) { FuzzScript(input).run(); }

}  // namespace lignum::fuzz::session_fuzz
