// Drives Kafka's own client, version 2.8 or later. ../README.md describes the command line.

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

final Map<String, String> options = new HashMap<>();

// The default handler of Kafka 2.8 calls Subject.getSubject(), which throws on Java 25.
// This one reads the same user name and password from sasl.jaas.config.
public static class PlainLogin implements AuthenticateCallbackHandler {
  Map<String, ?> login;

  public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> jaas) {
    login = jaas.getFirst().getOptions();
  }

  public void handle(Callback[] callbacks) {
    for (var callback : callbacks) {
      if (callback instanceof NameCallback name) name.setName((String) login.get("username"));
      if (callback instanceof PasswordCallback password) {
        password.setPassword(((String) login.get("password")).toCharArray());
      }
    }
  }

  public void close() {}
}

// Pairs: an option of the driver, and the client's name for it.
Properties settings(String... pairs) {
  var settings = new Properties();
  settings.put("bootstrap.servers", options.get("bootstrap"));
  for (int i = 0; i < pairs.length; i += 2) {
    if (options.containsKey(pairs[i])) settings.put(pairs[i + 1], options.get(pairs[i]));
  }
  boolean tls = options.containsKey("ca");
  if (tls) {
    settings.put("security.protocol", "SSL");
    settings.put("ssl.truststore.type", "PEM");
    settings.put("ssl.truststore.location", options.get("ca"));
  }
  if (options.containsKey("user")) {
    settings.put("security.protocol", tls ? "SASL_SSL" : "SASL_PLAINTEXT");
    settings.put("sasl.mechanism", "PLAIN");
    settings.put("sasl.jaas.config", String.format(
        "org.apache.kafka.common.security.plain.PlainLoginModule required "
            + "username=\"%s\" password=\"%s\";", options.get("user"), options.get("key")));
    if (options.get("client").startsWith("java-2.")) {
      settings.put("sasl.client.callback.handler.class", PlainLogin.class);
    }
  }
  return settings;
}

KafkaProducer<String, String> producer(String codec) {
  var settings = settings("idempotent", "enable.idempotence", "transaction", "transactional.id");
  settings.put("compression.type", codec);
  if (options.containsKey("large")) settings.put("max.request.size", 8 << 20);
  var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
  if (options.containsKey("transaction")) producer.initTransactions();
  return producer;
}

void produce() {
  var producers = new HashMap<String, KafkaProducer<String, String>>();
  for (String line; (line = IO.readln()) != null; ) {
    String[] words = line.split(" ");
    var record = new ProducerRecord<>(options.get("topic"), words[1], words[2]);
    record.headers().add("level", "warn".getBytes());
    producers.computeIfAbsent(words[0], this::producer).send(record, (stored, error) ->
        IO.println(error != null ? "fail " + words[1] + " " + error
            : "ack " + words[1] + " " + stored.partition() + " " + stored.offset()));
  }
  producers.values().forEach(KafkaProducer::close);
}

String word(String text) {
  return text == null ? "-" : text;
}

// Version 2.8, against which this file is compiled, has no patterns that the broker evaluates.
void subscribeToPattern(KafkaConsumer<?, ?> consumer) throws Exception {
  var type = Class.forName("org.apache.kafka.clients.consumer.SubscriptionPattern");
  var pattern = type.getConstructor(String.class).newInstance(options.get("pattern"));
  KafkaConsumer.class.getMethod("subscribe", type).invoke(consumer, pattern);
}

void consume() throws Exception {
  var settings = settings("group", "group.id", "protocol", "group.protocol",
      "session", "session.timeout.ms", "timeout", "request.timeout.ms",
      "instance", "group.instance.id", "assignor", "group.remote.assignor");
  boolean commits = options.containsKey("commit");
  if (commits) settings.put("enable.auto.commit", false);
  settings.put("auto.offset.reset", options.getOrDefault("reset", "earliest"));
  if (options.containsKey("metadata")) settings.put("metadata.max.age.ms", options.get("metadata"));
  var waiter = Thread.ofPlatform().start(() -> { while (IO.readln() != null) {} });
  var text = new StringDeserializer();
  try (var consumer = new KafkaConsumer<>(settings, text, text)) {
    var listener = new ConsumerRebalanceListener() {
      public void onPartitionsRevoked(Collection<TopicPartition> revoked) {}

      public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
        var line = new StringBuilder("assigned");
        consumer.assignment().forEach(each -> line.append(" " + each.partition()));
        IO.println(line);
      }
    };
    if (options.containsKey("pattern")) {
      subscribeToPattern(consumer);
    } else {
      consumer.subscribe(List.of(options.get("topic")), listener);
    }
    while (waiter.isAlive()) {
      var records = consumer.poll(Duration.ofMillis(200));
      for (var r : records) {
        var level = r.headers().lastHeader("level");
        IO.println(String.join(" ", "record", r.partition() + " " + r.offset(),
            word(r.key()), level == null ? "-" : new String(level.value()), word(r.value())));
      }
      try {
        if (commits && !records.isEmpty()) consumer.commitSync();
      } catch (KafkaException error) {
        IO.println("error " + error);
      }
    }
  }
}

void compact() throws Exception {
  var topic = new NewTopic(options.get("topic"), 1, (short) 1);
  topic.configs(Map.of("cleanup.policy", "compact"));
  Admin.create(settings()).createTopics(List.of(topic)).all().get();
}

void main(String[] arguments) {
  options.put("client", arguments[0]);
  for (int i = 2; i < arguments.length; i++) {
    String[] pair = arguments[i].split("=", 2);
    options.put(pair[0], pair[1]);
  }
  try {
    switch (arguments[1]) {
      case "produce" -> produce();
      case "consume" -> consume();
      default -> compact();
    }
    System.exit(0);
  } catch (Exception error) {
    IO.println("error " + error);
    System.exit(1);
  }
}
