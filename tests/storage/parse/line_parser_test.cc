// Tests extracting the level and time from the log lines of real programs.

#include <gtest/gtest.h>
#include <stdlib.h>
#include <time.h>

#include <optional>
#include <string_view>
#include <tuple>
#include <vector>

#include "raft/base/time.h"
#include "storage/format/level.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/line_parser.h"
#include "storage/text/time_parser.h"

namespace lignum::storage::line_parser_test {
namespace {

// 2026-12-21T04:00:00Z
constexpr WallTime kReadTime = wall_time(1'797'825'600'000'000);

// The line and its expected level and time. An empty string means none.
using LineRow = std::tuple<std::string_view, std::string_view, std::string_view>;

class LineParserTest : public testing::Test {
 protected:
  LineParserTest() {
    ::setenv("TZ", "UTC0", 1);
    ::tzset();
  }
  ~LineParserTest() override {
    ::unsetenv("TZ");
    ::tzset();
  }

  static void check(const std::vector<LineRow>& rows) {
    const FieldMappingOptions options{.now = kReadTime};
    for (const auto& [line, level, time] : rows) {
      const LineInfo facts = parse_level_and_time(line, options);
      EXPECT_EQ(facts.level ? level_name(*facts.level) : "", level) << line;
      EXPECT_EQ(facts.time, read_time(time, kReadTime)) << line;
    }
  }
};

TEST_F(LineParserTest, WebServersAndProxies) {
  check({
      {"2026/12/19 10:00:01 [error] 1234#1235: *7 open() \"/srv/x\" failed (2: No such file)",
       "error", "2026-12-19T10:00:01Z"},
      {"2026/12/19 10:00:01 [notice] 1#1: start worker processes", "notice",
       "2026-12-19T10:00:01Z"},
      {"10.0.0.7 - ada [19/Dec/2026:11:00:02 +0100] \"GET /error HTTP/1.1\" 500 12 \"-\" \"curl\"",
       "error", "2026-12-19T10:00:02Z"},
      {"shop.example:443 2001:db8::1 - - [19/Dec/2026:10:00:02 +0000] \"GET / HTTP/2\" 200 5",
       "info", "2026-12-19T10:00:02Z"},
      {"[Sat Dec 19 10:00:03.123456 2026] [core:error] [pid 12:tid 34] [client 10.0.0.7:5] AH00124",
       "error", "2026-12-19T10:00:03.123456Z"},
      {"[Sun Dec 04 04:47:44 2005] [notice] workerEnv.init() ok "
       "/etc/httpd/conf/workers2.properties",
       "notice", "2005-12-04T04:47:44Z"},
      {"1766200000.123    200 10.0.0.7 TCP_MISS/200 512 GET http://example.com/ - DIRECT/1.2.3.4",
       "", "1766200000.123"},
      {"2026-12-19T10:00:04Z INF Starting provider aggregator *aggregator.ProviderAggregator",
       "info", "2026-12-19T10:00:04Z"},
      {"Dec 19 10:00:05 lb1 haproxy[42]: backend app has no server available!", "",
       "2026-12-19T10:00:05Z"},
      {"[2026-12-19 10:00:06 +0000] [7] [INFO] Booting worker with pid: 7", "info",
       "2026-12-19T10:00:06Z"},
      {"INFO:     127.0.0.1:50000 - \"GET / HTTP/1.1\" 200 OK", "info", ""},
      {"[19/Dec/2026 10:00:07] \"GET /admin/ HTTP/1.1\" 302 0", "info", "2026-12-19T10:00:07Z"},
      {R"(2026-12-19 10:00:08,000 - ERROR - bad: ::1 - - [1/Dec] "GET / HTTP/1.1" 200 5)", "error",
       "2026-12-19T10:00:08Z"},
  });
}

TEST_F(LineParserTest, StartOfASentenceIsNotAZone) {
  check({{"2026-12-19 10:00:00 -10 degrees", "", "2026-12-19T10:00:00Z"},
         {"2026-12-19 10:00:00 CAT scan done", "", "2026-12-19T10:00:00Z"}});
}

TEST_F(LineParserTest, Databases) {
  check({
      {"2026-12-19 10:00:01.123 UTC [1234] LOG:  database system is ready to accept connections",
       "info", "2026-12-19T10:00:01.123Z"},
      {"2026-12-19 11:00:01.123 CET [1234] ada@shop ERROR:  relation \"x\" does not exist", "error",
       "2026-12-19T10:00:01.123Z"},
      {"2026-12-19 10:00:01.123 UTC [1234] ada@shop STATEMENT:  select 'ERROR: no'", "",
       "2026-12-19T10:00:01.123Z"},
      {"2026-12-19 10:00:01.124 UTC [1] [unknown]@[unknown] FATAL:  no pg_hba.conf entry", "fatal",
       "2026-12-19T10:00:01.124Z"},
      {"2026-12-19T10:00:02.123456Z 0 [Warning] [MY-010068] [Server] CA certificate ca.pem", "warn",
       "2026-12-19T10:00:02.123456Z"},
      {"2026-12-19T10:00:02.123456Z 0 [System] [MY-010931] [Server] ready for connections.", "info",
       "2026-12-19T10:00:02.123456Z"},
      {"2026-12-19 10:00:02 0 [Note] InnoDB: Buffer pool(s) load completed", "info",
       "2026-12-19T10:00:02Z"},
      {"161219 10:00:02 [ERROR] mysqld: Table './a/b' is marked as crashed", "error",
       "2016-12-19T10:00:02Z"},
      {"1234:M 19 Dec 2026 10:00:03.123 * Ready to accept connections", "notice",
       "2026-12-19T10:00:03.123Z"},
      {"1234:M 19 Dec 2026 10:00:03.124 # WARNING overcommit_memory is set to 0!", "warn",
       "2026-12-19T10:00:03.124Z"},
      {R"({"t":{"$date":"2026-12-19T10:00:04.123+00:00"},"s":"W","c":"CONTROL","id":22120,"ctx":)"
       R"("initandlisten","msg":"Access control is not enabled"})",
       "warn", "2026-12-19T10:00:04.123Z"},
      {"2026-12-19T10:00:04.123+0000 I NETWORK  [initandlisten] waiting for connections", "info",
       "2026-12-19T10:00:04.123Z"},
      {"[2026-12-19T10:00:05,123][WARN ][o.e.d.z.ZenDiscovery] [node1] not enough master nodes",
       "warn", "2026-12-19T10:00:05.123Z"},
      {"2026.12.19 10:00:06.123456 [ 42 ] {} <Error> TCPHandler: Code: 60. Table does not exist",
       "error", "2026-12-19T10:00:06.123456Z"},
      {"INFO  [main] 2026-12-19 10:00:07,123 CassandraDaemon.java:625 - Startup complete", "info",
       "2026-12-19T10:00:07.123Z"},
  });
}

TEST_F(LineParserTest, Java) {
  check({
      {"2026-12-19 10:00:01.123 [main] INFO  c.example.App - started", "info",
       "2026-12-19T10:00:01.123Z"},
      {"2026-12-19 10:00:01,123 ERROR [http-nio-8080-exec-1] c.example.App: no", "error",
       "2026-12-19T10:00:01.123Z"},
      {"10:00:01.123 [main] WARN  c.example.App - a time without a date", "warn", ""},
      {"2026-12-19T11:00:02.123+01:00  INFO 1234 --- [           main] c.e.App : Started", "info",
       "2026-12-19T10:00:02.123Z"},
      {"[2026-12-19 10:00:03,123] INFO [KafkaServer id=0] started (kafka.server.KafkaServer)",
       "info", "2026-12-19T10:00:03.123Z"},
      {"2015-07-29 17:41:44,747 - INFO  [QuorumPeer[myid=1]/0:0:0:0:0:0:0:0:2181:FastLeader@774]",
       "info", "2015-07-29T17:41:44.747Z"},
      {"081109 203615 148 INFO dfs.DataNode$PacketResponder: terminating", "info",
       "2008-11-09T20:36:15Z"},
      {"17/06/09 20:10:40 INFO executor.CoarseGrainedExecutorBackend: day or year first?", "info",
       ""},
      {"19-Dec-2026 10:00:04.123 SEVERE [main] org.apache.catalina.core.StandardContext.x no",
       "error", "2026-12-19T10:00:04.123Z"},
      {"Dec 19, 2026 1:00:05 PM com.example.App run", "", "2026-12-19T13:00:05Z"},
      {"Dec 19, 2026, 1:00:05\u202fPM com.example.App run", "", "2026-12-19T13:00:05Z"},
      {"SEVERE: disk is full", "error", ""},
      {"INFO  [2026-12-19 10:00:06,123] io.dropwizard.server.ServerFactory: Starting", "info",
       "2026-12-19T10:00:06.123Z"},
      {"[INFO] BUILD SUCCESS", "info", ""},
      {"[2026-12-19T10:00:07.123+0000][info][gc] GC(0) Pause Young", "info",
       "2026-12-19T10:00:07.123Z"},
      {"\tat com.example.App.main(App.java:12)", "", ""},
      {"java.lang.IllegalStateException: ERROR in state", "", ""},
  });
}

TEST_F(LineParserTest, PythonRubyAndPhp) {
  check({
      {"2026-12-19 10:00:01,123 - root - WARNING - low disk", "warn", "2026-12-19T10:00:01.123Z"},
      {"2026-12-19 10:00:01,123 root WARNING low disk", "warn", "2026-12-19T10:00:01.123Z"},
      {"2026-12-19 10:00:01,123 app.db CRITICAL no connection", "critical",
       "2026-12-19T10:00:01.123Z"},
      {"2026-12-19 10:00:01,123 got ERROR from upstream", "", "2026-12-19T10:00:01.123Z"},
      {"WARNING:root:low disk", "warn", ""},
      {"[2026-12-19 10:00:02,123: INFO/MainProcess] celery@web1 ready.", "info",
       "2026-12-19T10:00:02.123Z"},
      {"2026-12-19 10:00:03,123 fail2ban.filter         [1234]: INFO    [sshd] Found 10.0.0.7",
       "info", "2026-12-19T10:00:03.123Z"},
      {"2017-05-16 00:00:00.008 25746 INFO nova.osapi_compute.wsgi.server [req-1] 10.11.10.1",
       "info", "2017-05-16T00:00:00.008Z"},
      {"[E 261219 10:00:04 web:1670] 500 GET / (127.0.0.1) 1.2ms", "error", "2026-12-19T10:00:04Z"},
      {"[I 2026-12-19 10:00:04.123 ServerApp] Jupyter Server is running", "info",
       "2026-12-19T10:00:04.123Z"},
      {"2026-12-19 10:00:04.123 | ERROR    | __main__:<module>:3 - loguru", "error",
       "2026-12-19T10:00:04.123Z"},
      {"E, [2026-12-19T10:00:05.123456 #1234] ERROR -- : no such user", "error",
       "2026-12-19T10:00:05.123456Z"},
      {"[2026-12-19 10:00:06] production.ERROR: Undefined variable {\"exception\":\"x\"} []",
       "error", "2026-12-19T10:00:06Z"},
      {"[19-Dec-2026 10:00:07 UTC] PHP Warning:  Undefined variable $x in /srv/a.php on line 3",
       "warn", "2026-12-19T10:00:07Z"},
      {"[19-Dec-2026 10:00:07 UTC] PHP Fatal error:  Uncaught Exception", "fatal",
       "2026-12-19T10:00:07Z"},
      {"[19-Dec-2026 10:00:08] NOTICE: fpm is running, pid 1", "notice", "2026-12-19T10:00:08Z"},
  });
}

TEST_F(LineParserTest, GoRustAndOthers) {
  check({
      {"2026/12/19 10:00:01 listening on :8080", "", "2026-12-19T10:00:01Z"},
      {"2026/12/19 10:00:01 ERROR no route host=web1", "error", "2026-12-19T10:00:01Z"},
      {"2026/12/19 10:00:01 I think it works", "", "2026-12-19T10:00:01Z"},
      {"E1219 10:00:02.123456    1234 reflector.go:138] Failed to watch *v1.Pod", "error",
       "2026-12-19T10:00:02.123456Z"},
      {"I1230 10:00:02.123456       1 main.go:1] of the year before", "info",
       "2025-12-30T10:00:02.123456Z"},
      {"time=\"2026-12-19T10:00:03Z\" level=warning msg=\"no \\\"level=error\\\" here\"", "warn",
       "2026-12-19T10:00:03Z"},
      {"ts=2026-12-19T10:00:03.123Z caller=main.go:1 level=error component=tsdb msg=x", "error",
       "2026-12-19T10:00:03.123Z"},
      {"logger=settings t=2026-12-19T10:00:03.1Z lvl=eror msg=\"no file\"", "error",
       "2026-12-19T10:00:03.1Z"},
      {"WARN[0012] the time of logrus counts from its start", "warn", ""},
      {"2026-12-19T10:00:04.123Z\tERROR\tserver/main.go:10\tno route\t{\"host\": \"web1\"}",
       "error", "2026-12-19T10:00:04.123Z"},
      {"10:00AM WRN zerolog for people", "warn", ""},
      {"2026-12-19T10:00:05.123Z [WARN]  agent.server.raft: heartbeat timeout reached", "warn",
       "2026-12-19T10:00:05.123Z"},
      {"2026-12-19 10:00:05.123456 I | etcdserver: starting member", "info",
       "2026-12-19T10:00:05.123456Z"},
      {"[2026-12-19T10:00:06Z INFO  my_crate::net] env_logger", "info", "2026-12-19T10:00:06Z"},
      {"2026-12-19T10:00:06.123456Z  WARN my_crate: tracing", "warn",
       "2026-12-19T10:00:06.123456Z"},
      {"panic: runtime error: index out of range [3] with length 3", "fatal", ""},
      {"2026-12-19 10:00:07.123 +01:00 [INF] Now listening on: http://[::]:80", "info",
       "2026-12-19T09:00:07.123Z"},
      {"fail: Microsoft.Hosting.Lifetime[11]", "error", ""},
      {"[10:00:08 INF] Serilog's console", "info", ""},
      {"2026-12-19 10:00:09.058 info  ready: listening on 127.0.0.1:7400", "info",
       "2026-12-19T10:00:09.058Z"},
      {"[2026-12-19 10:00:09.058] [net] [warning] spdlog", "warn", "2026-12-19T10:00:09.058Z"},
      {"2026-12-19 10:00:10.123 [info] <0.222.0> Server startup complete", "info",
       "2026-12-19T10:00:10.123Z"},
      {"12-19 10:00:11.123  1702  2395 D WindowManager: printFreezingDisplayLogs", "debug",
       "2026-12-19T10:00:11.123Z"},
      {"2016-09-28 04:30:30, Info                  CBS    Loaded Servicing Stack", "info",
       "2016-09-28T04:30:30Z"},
      {"npm ERR! code ENOENT", "error", ""},
  });
}

TEST_F(LineParserTest, SystemLogs) {
  check({
      {"Dec 19 10:00:01 web1 sshd[42]: Failed password for root from 10.0.0.7 port 5 ssh2", "",
       "2026-12-19T10:00:01Z"},
      {"Dec  9 10:00:01 web1 postfix/smtpd[42]: warning: hostname x does not resolve", "warn",
       "2026-12-09T10:00:01Z"},
      {"2026-12-19T10:00:02.123456+00:00 web1 sshd[42]: error: kex_exchange_identification",
       "error", "2026-12-19T10:00:02.123456Z"},
      {"Dec 19 10:00:02 web1 dockerd[7]: time=\"2026-12-19T10:00:01Z\" level=warning msg=\"x\"",
       "warn", "2026-12-19T10:00:02Z"},
      {"Dec 19 10:00:03 web1 kernel: [  123.456789] EXT4-fs (sda1): mounted filesystem", "",
       "2026-12-19T10:00:03Z"},
      {"<11>Dec 19 10:00:03 web1 app[1]: broken", "error", "2026-12-19T10:00:03Z"},
      {"<165>1 2026-12-19T10:00:03.003Z web1 app 12 ID47 - text", "notice",
       "2026-12-19T10:00:03.003Z"},
      {"<4>a line of a systemd service", "warn", ""},
      {"<12> items", "", ""},
      {"kern  :err   : [    1.234567] ata1: failed", "error", ""},
      {"[    0.000000] Linux version 6.1.0", "", ""},
      {"[Sat Dec 19 10:00:04 2026] usb 1-1: new high-speed USB device", "", "2026-12-19T10:00:04Z"},
      {"2026-12-19 10:00:05 status installed systemd:amd64 252.38-1~deb12u1", "",
       "2026-12-19T10:00:05Z"},
      {"update-alternatives 2026-12-19 10:00:06: run with --install /usr/bin/vi vi", "",
       "2026-12-19T10:00:06Z"},
      {"Start-Date: 2026-12-19  10:00:07", "", "2026-12-19T10:00:07Z"},
      {"2026-12-19 10:00:08,123 INFO Starting unattended upgrades script", "info",
       "2026-12-19T10:00:08.123Z"},
      {"2026-12-19T10:00:09.123456789Z stderr F 2026/12/19 10:00:08 [error] 1#1: no", "error",
       "2026-12-19T10:00:09.123456Z"},
      {"Dec 19 10:00:09 web1 NetworkManager[12]: <warn>  [1766200000.1234] dhcp4: timed out",
       "warn", "2026-12-19T10:00:09Z"},
      {"E: Unable to locate package lignum", "error", ""},
      {"dpkg: warning: files list file for package 'x' missing", "warn", ""},
      {"main.c:7:1: error: expected ';'", "error", ""},
      {"fatal: not a git repository", "fatal", ""},
      {"make: *** [all] Error 2", "", ""},
      {"19-Dec-2026 10:00:10.123 general: info: zone example.com/IN: loaded serial 1", "info",
       "2026-12-19T10:00:10.123Z"},
  });
}

TEST_F(LineParserTest, LevelFollowsJavaThread) {
  check({
      {"[main] ERROR shop.Cart - failed", "error", ""},
      {"12 [main] INFO shop.Cart  - started", "info", ""},
      {"10:00:00.123 [[ACTIVE] ExecuteThread: '0'] WARN  shop.Cart - slow", "warn", ""},
      {"[main] the answer was [7] ERROR again", "", ""},
  });
}

TEST_F(LineParserTest, TraceOfNodeIsAnErrorWhateverItsName) {
  check({
      {"NoSuchKey: no cart\n    at f (/app/shop.js:2:28)", "error", ""},
      {"  error: too many clients\n      at /app/shop.js:2:28", "error", ""},
      {"(node:7) Warning: old\n    at f (/app/shop.js:2:28)", "", ""},
  });
}

TEST_F(LineParserTest, FatalErrorOfARuntimeIsAnError) {
  check({
      {"#\n# A fatal error has been detected by the Java Runtime Environment:\n#", "error", ""},
      {"# There is insufficient memory for the Java Runtime Environment to continue.", "error", ""},
      {"thread 'main' (7) has overflowed its stack", "error", ""},
      {"#\n# Settings\n#", "", ""},
  });
}

TEST_F(LineParserTest, ProseHasNoLevel) {
  check({
      {"", "", ""},
      {"disk is hot", "", ""},
      {"the ERROR counter is 7", "", ""},
      {"error rate is fine", "", ""},
      {"I am fine", "", ""},
      {"FINE, thanks", "", ""},
      {"Note: read this", "", ""},
      {"3 errors", "", ""},
      {"10.0.0.7 is down", "", ""},
      {"{not json} ERROR", "", ""},
      {"level", "", ""},
      {"2026-12-19 is a Saturday", "", ""},
      {"Status: all errors are gone", "", ""},
      {"ValueError: invalid literal", "", ""},
      {"<init> is a method", "", ""},
      {"time={ log={\"level level=\"warn", "warn", ""},
      {"2026-02-30 10:00:00 ERROR a day that does not exist", "error", ""},
  });
}

TEST_F(LineParserTest, IgnoresColorCodes) {
  check({
      {"\x1b[32mINFO\x1b[0m server up", "info", ""},
      {"\x1b[1;31mERR\x1b[31mOR\x1b[0m disk hot", "error", ""},
      {"\x1b[2m2026-12-19T10:00:01.123456Z\x1b[0m \x1b[33m WARN\x1b[0m \x1b[2mcrate\x1b[0m: x",
       "warn", "2026-12-19T10:00:01.123456Z"},
      {"\x1b[90m10:00AM\x1b[0m \x1b[32mINF\x1b[0m up", "info", ""},
  });
}

}  // namespace
}  // namespace lignum::storage::line_parser_test
