// A Kafka Streams application that counts the records of the topic `events` by key, in total and
// in windows of 10 seconds. The totals also go to the topic `counts`.
//
// Usage: Counter BOOTSTRAP STATE_DIRECTORY [SETTING=VALUE ...]
//
// Each line of input prints one line of JSON: the contents of both stores, and how many records
// this process has handled for each entry of them. It prints `null` during a rebalance. The
// application stops when the input ends.

import com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.errors.InvalidStateStoreException;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.Repartitioned;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.state.QueryableStoreTypes;

final long WINDOW_MS = 10_000;
// Not in a store, so that it includes the records that Streams handles a second time.
final Map<String, Long> handled = new ConcurrentHashMap<>();

String windowEntry(String word, long timestamp) {
  return word + "@" + (timestamp - timestamp % WINDOW_MS);
}

// A value has the form "WORD TIMESTAMP".
Topology topology() {
  var builder = new StreamsBuilder();
  var words = builder.<String, String>stream("events")
      .selectKey((key, value) -> value.split(" ")[0])
      .repartition(Repartitioned.as("words"))
      .peek((word, value) -> {
        handled.merge(word, 1L, Long::sum);
        handled.merge(windowEntry(word, Long.parseLong(value.split(" ")[1])), 1L, Long::sum);
      })
      .groupByKey();
  words.count(Materialized.as("totals"))
      .mapValues(String::valueOf)
      .toStream()
      .to("counts", Produced.with(Serdes.String(), Serdes.String()));
  words.windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofMillis(WINDOW_MS), Duration.ofDays(1)))
      .count(Materialized.as("windows"));
  return builder.build();
}

Map<String, Map<String, Long>> report(KafkaStreams streams) {
  if (streams.state() != KafkaStreams.State.RUNNING) return null;
  var stored = new HashMap<String, Long>();
  var totals = StoreQueryParameters.fromNameAndType(
      "totals", QueryableStoreTypes.<String, Long>keyValueStore());
  var windows = StoreQueryParameters.fromNameAndType(
      "windows", QueryableStoreTypes.<String, Long>windowStore());
  try (var allTotals = streams.store(totals).all();
      var allWindows = streams.store(windows).all()) {
    allTotals.forEachRemaining(entry -> stored.put(entry.key, entry.value));
    allWindows.forEachRemaining(entry -> stored.put(
        windowEntry(entry.key.key(), entry.key.window().start()), entry.value));
  } catch (InvalidStateStoreException rebalancing) {
    return null;
  }
  return Map.of("stored", stored, "handled", handled);
}

void main(String[] arguments) throws IOException {
  var settings = new Properties();
  settings.put("application.id", "counter");
  settings.put("bootstrap.servers", arguments[0]);
  settings.put("state.dir", arguments[1]);
  settings.put("default.key.serde", Serdes.StringSerde.class);
  settings.put("default.value.serde", Serdes.StringSerde.class);
  settings.put("commit.interval.ms", 1000);
  for (int i = 2; i < arguments.length; i++) {
    String[] pair = arguments[i].split("=", 2);
    settings.put(pair[0], pair[1]);
  }
  var streams = new KafkaStreams(topology(), settings);
  streams.setStateListener((state, before) -> {
    if (state == KafkaStreams.State.ERROR) Runtime.getRuntime().halt(1);
  });
  streams.start();
  var json = new ObjectMapper();
  while (IO.readln() != null) IO.println(json.writeValueAsString(report(streams)));
  streams.close(
      CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
}
