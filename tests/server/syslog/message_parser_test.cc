// Tests the syslog formats of the RFCs, of common daemons and of network devices.

#include "server/syslog/message_parser.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <chrono>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/time.h"
#include "storage/format/level.h"
#include "storage/text/time_parser.h"

namespace lignum::server::syslog::message_parser_test {
namespace {

constexpr WallTime kArrival(std::chrono::sys_days(std::chrono::year(2026) / 12 / 29));

Record parsed(std::string_view message, WallTime arrival = kArrival) {
  return parse_message(message, {.now = arrival, .sender = "10.0.0.1"});
}

// Returns "FIELD=VALUE ... | TEXT", without the facility and the sender.
std::string summary(const Record& record) {
  std::string text;
  for (const Field& field : record.fields) {
    if (field.name == "facility" || field.name == "sender") continue;
    text += fmt::format("{}={} ", field.name, field.value);
  }
  return text + "| " +
         std::string(reinterpret_cast<const char*>(record.value.data()), record.value.size());
}

struct Example {
  std::string_view message;
  // The event time. Without a zone it is local time. The message arrives a minute later. Empty: the
  // time of arrival, kArrival.
  std::string_view time;
  std::string_view summary;
};

void expect_examples(const std::vector<Example>& examples) {
  for (const Example& example : examples) {
    const auto time = storage::read_time(example.time, kArrival);
    const Record record = parsed(example.message, time ? *time + kMinute : kArrival);
    EXPECT_EQ(summary(record), example.summary) << example.message;
    EXPECT_EQ(record.time, to_millis(time.value_or(kArrival))) << example.message;
  }
}

// NOLINTBEGIN(modernize-use-designated-initializers): tables.

TEST(SyslogParser, PriorityGivesLevelAndFacility) {
  for (const auto& [message, expected] :
       {std::pair("<0>x", "fatal kern"), {"<38>x", "info auth"}, {"<191>x", "debug local7"}}) {
    const Record record = parsed(message);
    EXPECT_EQ(fmt::format("{} {}", level_name(record.level.value_or(Level::kTrace)),
                          record.fields.at(1).value),
              expected);
  }
}

TEST(SyslogParser, ReadsRfc5424) {
  expect_examples({
      {"<34>1 2026-12-19T10:00:00.123456+01:00 web1 sshd 42 LOGIN - \xEF\xBB\xBFtwo\nlines",
       "2026-12-19T09:00:00.123Z", "host=web1 app=sshd pid=42 msgid=LOGIN | two\nlines"},
      {"<34>1 - - - - - -", "", "host=10.0.0.1 | "},
      {R"(<34>1 - h a - - [x@1 a="q\"\]\\" a="c:\d" e=""][level] [text])", "",
       R"(host=h app=a sd.x@1.a=q"]\ sd.x@1.a=c:\d sd.x@1.e= sd.level= | [text])"},
      {"<34>1 2026-02-30T10:00:00Z h a - - - x", "",
       "host=h app=a timestamp=2026-02-30T10:00:00Z | x"},
  });
}

TEST(SyslogParser, ReadsRfc3164AndItsVariants) {
  constexpr std::string_view kTime = "2026-12-09 10:00:00";
  expect_examples({
      {"<13>Dec  9 10:00:00 web1 postfix/smtpd[7]:  a: b", kTime,
       "host=web1 app=postfix/smtpd pid=7 |  a: b"},
      {"<13>Dec  9 10:00:00 cron: x", kTime, "host=10.0.0.1 app=cron | x"},
      {"<13>Dec  9 10:00:00 dnsmasq[9] x", kTime, "host=10.0.0.1 app=dnsmasq pid=9 | x"},
      {"<13>Dec  9 10:00:00 2001:db8::1 a: x", kTime, "host=2001:db8::1 app=a | x"},
      {"<13>2026-12-09T10:00:00.5Z esx1 Hostd: x", "2026-12-09T10:00:00.5Z",
       "host=esx1 app=Hostd | x"},
      {"<13>Dec  9 10:00:00 2024 ap1 stm[3]: x", "2024-12-09 10:00:00",
       "host=ap1 app=stm pid=3 | x"},
      // These hosts look like the afternoon, and like a zone.
      {"<13>Dec  9 10:00:00 pm-1 a: x", kTime, "host=pm-1 app=a | x"},
      {"<13>Dec  9 10:00:00 EST-FW a: x", kTime, "host=EST-FW app=a | x"},
      // Messages without a tag.
      {"<13>Dec  9 10:00:00 fw 1,2026/12/09 10:00:00,TRAFFIC", kTime,
       "host=fw | 1,2026/12/09 10:00:00,TRAFFIC"},
      {"<13>Dec  9 10:00:00 web1 http://x/", kTime, "host=web1 | http://x/"},
      {"<13>Dec  9 10:00:00 web1 404: x", kTime, "host=web1 | 404: x"},
      {"<13>Dec  9 2026 10:00:00 sw %%01IFNET/4/LINK(l): x", kTime,
       "host=sw | %%01IFNET/4/LINK(l): x"},
      // Messages without a timestamp.
      {"<13>date=2026-12-09 time=10:00:00 x", "",
       "host=10.0.0.1 | date=2026-12-09 time=10:00:00 x"},
      {"<13>ntpd: x", "", "host=10.0.0.1 app=ntpd | ntpd: x"},
  });
}

TEST(SyslogParser, ReadsCiscoFormats) {
  expect_examples({
      {"<189>45: r1: 000044: Dec  9 10:00:00.250 CET: %LINK-3-UPDOWN: x", "2026-12-09T09:00:00.25Z",
       "host=r1 app=LINK msgid=LINK-3-UPDOWN sequence=45 sequence=000044 | %LINK-3-UPDOWN: x"},
      {"<189>7: *Mar  1 00:01:02.003: %SYS-5-RESTART: x", "",
       "host=10.0.0.1 app=SYS msgid=SYS-5-RESTART timestamp=*Mar  1 00:01:02.003 sequence=7 | "
       "%SYS-5-RESTART: x"},
      {"<189>7: .Dec  9 10:00:00 SGT: %A-5-B: x", "",
       "host=10.0.0.1 app=A msgid=A-5-B timestamp=.Dec  9 10:00:00 SGT sequence=7 | %A-5-B: x"},
      {"<189>7: 1w2d: %A-5-B: x", "",
       "host=10.0.0.1 app=A msgid=A-5-B timestamp=1w2d sequence=7 | %A-5-B: x"},
      {"<189>7: 00:00:46: %A-5-B: x", "",
       "host=10.0.0.1 app=A msgid=A-5-B timestamp=00:00:46 sequence=7 | %A-5-B: x"},
      {"<189>: 2026 Dec  9 10:00:00 UTC: %ETHPORT-5-IF_UP: x", "2026-12-09T10:00:00Z",
       "host=10.0.0.1 app=ETHPORT msgid=ETHPORT-5-IF_UP | %ETHPORT-5-IF_UP: x"},
      {"<187>4: xr1 RP/0/RSP0/CPU0:Dec  9 10:00:00.000 UTC: ifmgr[12]: %PKT-LINK-3-UP : x",
       "2026-12-09T10:00:00Z",
       "host=xr1 app=ifmgr pid=12 msgid=PKT-LINK-3-UP sequence=4 location=RP/0/RSP0/CPU0 | "
       "%PKT-LINK-3-UP : x"},
      {"<166>Dec 09 2026 10:00:00 FW : %ASA-6-302013: x", "2026-12-09 10:00:00",
       "host=FW app=ASA msgid=ASA-6-302013 | %ASA-6-302013: x"},
      {"<166>%ASA-6-302013: x", "", "host=10.0.0.1 app=ASA msgid=ASA-6-302013 | %ASA-6-302013: x"},
      // The output of debug commands has no mnemonic.
      {"<191>45: Dec  9 10:00:00: OSPF: x", "2026-12-09 10:00:00",
       "host=10.0.0.1 sequence=45 | OSPF: x"},
      {"<191>4: sw1: Dec  9 10:00:00.001 UTC: CPU 5%: x", "2026-12-09T10:00:00.001Z",
       "host=sw1 sequence=4 | CPU 5%: x"},
      {"<191>404: file: not found", "", "host=10.0.0.1 | 404: file: not found"},
      // The name of a zone is free text.
      {"<189>4: sw1: Dec  9 15:30:00 UTC+5:30: %A-5-B: x", "2026-12-09T10:00:00Z",
       "host=sw1 app=A msgid=A-5-B timestamp=Dec  9 15:30:00 UTC+5:30 sequence=4 | %A-5-B: x"},
      {"<189>4: Dec  9 10:00:00 Lisbon: %A-5-B: x", "2026-12-09T10:00:00Z",
       "host=10.0.0.1 app=A msgid=A-5-B timestamp=Dec  9 10:00:00 Lisbon sequence=4 | %A-5-B: x"},
      {"<189>Dec  9 10:00:00 FW: %A-5-B: x", "2026-12-09 10:00:00",
       "host=FW app=A msgid=A-5-B | %A-5-B: x"},
      {"<189>Dec  9 10:00:00 UTC fw : %A-5-B: x", "2026-12-09T10:00:00Z",
       "host=fw app=A msgid=A-5-B | %A-5-B: x"},
      // A wireless controller, a line card and ACI.
      {"<189>wlc: *apTask1: Dec  9 10:00:00: %A-5-B: x", "2026-12-09 10:00:00",
       "host=wlc app=apTask1 msgid=A-5-B | %A-5-B: x"},
      {"<189>4: CLC 6/0: %A-5-B: x", "",
       "host=10.0.0.1 app=A msgid=A-5-B sequence=4 location=CLC 6/0 | %A-5-B: x"},
      {"<189>Dec  9 10:00:00 apic1 %A-5-B [F1] x", "2026-12-09 10:00:00",
       "host=apic1 app=A msgid=A-5-B | %A-5-B [F1] x"},
      // Text that only quotes a mnemonic.
      {"<13>Dec  9 10:00:00 web1 a: saw %A-5-B: x", "2026-12-09 10:00:00",
       "host=web1 app=a | saw %A-5-B: x"},
      {"<13>saw %A-5-B: x", "", "host=10.0.0.1 | saw %A-5-B: x"},
  });
}

TEST(SyslogParser, FirstWordOfTextIsNotTheHost) {
  for (const char* const text : {"Connection closed by peer", "link is down", "DHCP lease ended",
                                 "Port 3 is down", "2048 bytes sent", "Done. Next", "Disk 90% full",
                                 "Rebooting", "ERROR db: timeout", "INFO [main] started"}) {
    expect_examples({{fmt::format("<13>Dec  9 10:00:00 {}", text), "2026-12-09 10:00:00",
                      fmt::format("host=10.0.0.1 | {}", text)}});
  }
}

TEST(SyslogParser, ReadsHeadersOfOtherDevices) {
  constexpr std::string_view kLocal = "2026-12-09 10:00:00";
  constexpr std::string_view kUtc = "2026-12-09T10:00:00Z";
  expect_examples({
      {"Dec  9 10:00:00 gw sshd[7]: x", kLocal, "host=gw app=sshd pid=7 | x"},
      {"<13>Dec  9 10:00:00 gw gw sshd[7]: x", kLocal, "host=gw app=sshd pid=7 | x"},
      {"<13>Dec  9 10:00:00 gw  a: x", kLocal, "host=gw app=a | x"},
      {"<13>Dec  9 10:00:00 lb notice tmm[7]: x", kLocal,
       "host=lb app=tmm pid=7 severity_text=notice | x"},
      {"<13>Dec  9 10:00:00 MikroTik link down", kLocal, "host=MikroTik | link down"},
      {"<13>Dec  9 10:00:00 waf CEF:0|a|b", kLocal, "host=waf | CEF:0|a|b"},
      {"<13>Dec  9 10:00:00 U7,00005e0053af,v4.0.1: a: x", kLocal,
       "host=U7,00005e0053af app=a firmware=v4.0.1 | x"},
      {"<13>Dec  9 11:00:00 CET gw a: x", kUtc, "host=gw app=a | x"},
      {"<13> 12/09/2026:10:00:00 GMT ns1 0-PPE-0 : x", kUtc, "host=ns1 | 0-PPE-0 : x"},
      {"<13> 09/12/2026:10:00:00 GMT ns1 0-PPE-0 : x", kUtc, "host=ns1 | 0-PPE-0 : x"},
      {"<13>1 2026-12-09T10:00:00Z mib2d[7]: UP: a b c", kUtc,
       "host=10.0.0.1 app=mib2d pid=7 | UP: a b c"},
      {"<13>1 0000-00-00T00:00:00Z h a - - - x", "",
       "host=h app=a timestamp=0000-00-00T00:00:00Z | x"},
      {"<13>1 1796810400.000000123 mx_hq flows a=b", kUtc, "host=mx_hq app=flows | a=b"},
      {"<13>1 0.0 mx_hq events up", "", "host=mx_hq app=events timestamp=0.0 | up"},
      {"system,info,account x", "", "host=10.0.0.1 app=system topics=system,info,account | x"},
  });
  EXPECT_EQ(parsed("system,error,critical x").level, level_from_syslog(2));
  EXPECT_EQ(parsed("dhcp,warning x").level, Level::kWarn);
}

TEST(SyslogParser, ReadsHostAndTimeFromPairsOfFirewalls) {
  for (const char* const text :
       {R"(date=2026-12-09 time=13:00:00 a="\" devname=b" devname="fw" tz="+0300")",
        "date=2026-12-09,time=02:00:00,devname=fw,eventtime=1796810400000000000",
        R"(device="SFW" date=2026-12-09 time=11:00:00 timezone="CET" device_name="fw")",
        R"(id=firewall sn=1 time="2026-12-09 10:00:00 UTC" fw=fw)"}) {
    expect_examples(
        {{fmt::format("<13>{}", text), "2026-12-09T10:00:00Z", fmt::format("host=fw | {}", text)}});
  }
}

// Returns the age in seconds of the record for a message with this timestamp, followed by " kept"
// if the record has the timestamp as a field.
std::string age_of(std::string_view timestamp, std::string_view arrival_text) {
  const WallTime arrival = storage::read_time(arrival_text, kArrival).value_or(kArrival);
  const Record record = parsed(fmt::format("<13>7: {}: %A-5-B: x", timestamp), arrival);
  return fmt::format(
      "{}{}", (to_millis(arrival) - record.time.value_or(0)) / 1000,
      summary(record).contains(fmt::format("timestamp={} ", timestamp)) ? " kept" : "");
}

TEST(SyslogParser, ArrivalSettlesYearAndZone) {
  for (const char* const timestamp : {"Dec 31 21:00:00", "Dec 31 14:00:00", "Jan  1 07:45:00",
                                      "Jan  1 16:00:00", "2026-12-31T22:30:00"}) {
    // One of these may be in the zone of this machine.
    const std::string age = age_of(timestamp, "2027-01-01T02:00:10Z");
    EXPECT_TRUE(age == "10 kept" || age == "10") << timestamp << ": " << age;
  }
  for (const char* const timestamp : {"Jul  1 14:00:00 CET", "Jul  1 22:00:00 EST",
                                      "Jul  1 07:00:00 UTC", "Jul  1 20:00:00 SGT"}) {
    EXPECT_EQ(age_of(timestamp, "2026-07-01T12:00:10Z"), "10 kept") << timestamp;
  }
}

TEST(SyslogParser, ImplausibleTimeIsReplacedByArrival) {
  for (const char* const timestamp :
       {"1970-01-01T00:00:42Z", "2000-01-01T00:00:42+01:00", "2036-02-07T06:28:16Z",
        "2026-07-01T12:06:00Z", "Jan  1 00:00:42", "Jul  3 12:00:00", "Feb 29 12:00:00",
        "Jun 30 12:00:00", "Mar  1 1993 00:00:42 UTC", "Jul  1 14:15:00 UTC"}) {
    EXPECT_EQ(age_of(timestamp, "2026-07-01T12:00:10Z"), "0 kept") << timestamp;
  }
}

TEST(SyslogParser, BacklogKeepsItsTime) {
  EXPECT_EQ(age_of("2026-07-01T07:00:00Z", "2026-07-01T12:00:00Z"), "18000");
  EXPECT_EQ(age_of("Jun 21 14:00:00 CEST", "2026-07-01T12:00:00Z"), "864000");
  EXPECT_EQ(age_of("Jul  1 11:20:00", "2026-07-01 12:00:00"), "2400");
  EXPECT_EQ(age_of("Jul  1 09:20:00", "2026-07-01 12:00:00"), "0 kept");
}

// NOLINTEND(modernize-use-designated-initializers)

TEST(SyslogParser, MalformedMessageIsStoredWhole) {
  std::string many = "<13>1 - - - - - [a";
  for (int i = 0; i < 2000; ++i) many += " b=\"\"";
  for (const std::string& message : std::vector<std::string>{
           "", "hello", "<192>x", "<>x", "<13", "\xFF\xFE", "<13>1 - web1",
           "<13>1 of the six fans has failed", "1 a b c d e - x", "a,b c", "error: x",
           "<13>1 - h a - - text", "<13>1 - h a - - [x a=b] x", "<13>1 - h a - - [x a=\"b] x",
           "<13>1 - h a - - [x]x", many + "]"}) {
    const Record record = parsed(message);
    EXPECT_EQ(record.value, to_bytes(message)) << message;
    EXPECT_EQ(record.fields.back().name, "parse_error") << message;
  }
}

TEST(SyslogParser, ArrivalTimeKeepsTimestampAsField) {
  const Record record = parse_message("<13>Dec  9 10:00:00 web1 a: x",
                                      {.now = kArrival, .sender = "::1", .arrival_time = true});
  EXPECT_EQ(record.time, to_millis(kArrival));
  EXPECT_EQ(summary(record), "host=web1 app=a timestamp=Dec  9 10:00:00 | x");
}

}  // namespace
}  // namespace lignum::server::syslog::message_parser_test
