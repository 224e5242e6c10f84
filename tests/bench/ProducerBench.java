// The producer of kafka_comparison_bench.py. It keeps a fixed number of records in flight to a
// temporary topic, and prints [records/s, p99 in ms, acknowledged records, end offset].
//
// Usage: ProducerBench IN_FLIGHT WARM_UP SECONDS BOOTSTRAP fixed|any [TOPIC_SETTING=VALUE ...]
// `fixed` makes broker 0 the leader. Lignum accepts only `any`.

import java.util.*;
import java.util.concurrent.CountDownLatch;
import org.HdrHistogram.Histogram;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class ProducerBench {
  static final String TOPIC = "bench-" + System.nanoTime();
  static final byte[] VALUE = new byte[100];
  static final SplittableRandom RANDOM = new SplittableRandom(1);
  static final Histogram LATENCIES = new Histogram(3);
  static KafkaProducer<byte[], byte[]> producer;
  static CountDownLatch drained;
  static long begin, end, acknowledged;

  // Callbacks refill the window on the producer's I/O thread, so each request carries the whole
  // window without lingering. Smaller batches would only queue, because a Kafka broker handles
  // one request per connection at a time.
  static void send(int successors) {
    RANDOM.nextBytes(VALUE);
    long sent = System.nanoTime();
    producer.send(new ProducerRecord<>(TOPIC, 0, null, VALUE), (metadata, error) -> {
      if (error != null) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
      }
      long now = System.nanoTime();
      acknowledged++;
      if (now >= begin && now < end) LATENCIES.recordValue(now - sent);
      for (int i = 0; i < successors; i++) {
        if (now < end) send(1);
        else drained.countDown();
      }
    });
  }

  public static void main(String[] args) throws Exception {
    int inFlight = Integer.parseInt(args[0]);
    double warmUp = Double.parseDouble(args[1]), seconds = Double.parseDouble(args[2]);
    var settings = new HashMap<>(Map.of("min.insync.replicas", "2"));
    for (int i = 5; i < args.length; i++) settings.put(args[i].split("=")[0], args[i].split("=")[1]);
    var topic = args[4].equals("fixed") ? new NewTopic(TOPIC, Map.of(0, List.of(0, 1, 2)))
                                        : new NewTopic(TOPIC, 1, (short) 3);
    try (Admin admin = Admin.create(Map.of("bootstrap.servers", args[3]))) {
      admin.createTopics(List.of(topic.configs(settings))).all().get();
      producer = new KafkaProducer<>(
          Map.of("bootstrap.servers", args[3], "acks", "all", "enable.idempotence", true,
              "compression.type", "none", "linger.ms", 0, "send.buffer.bytes", -1,
              "batch.size", Math.min(1_000_000, 1024 + 120 * inFlight)),
          new ByteArraySerializer(), new ByteArraySerializer());
      drained = new CountDownLatch(inFlight);
      begin = System.nanoTime() + (long) (warmUp * 1e9);
      end = begin + (long) (seconds * 1e9);
      send(inFlight);
      drained.await();
      producer.close();
      var partition = new TopicPartition(TOPIC, 0);
      long endOffset = admin.listOffsets(Map.of(partition, OffsetSpec.latest()))
          .partitionResult(partition).get().offset();
      admin.deleteTopics(List.of(TOPIC)).all().get();
      System.out.println(List.of(LATENCIES.getTotalCount() / seconds,
          LATENCIES.getValueAtPercentile(99) / 1e6, acknowledged, endOffset));
    }
  }
}
