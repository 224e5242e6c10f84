// Sends each supported request with Elastic's Java client, for ../elasticsearch_test.py. The client is
// generated from the API specification, and throws if a reply lacks a required member.
//
//     java -cp 'build/elasticsearch/java/*' Write.java URL KEY

import co.elastic.clients.elasticsearch.ElasticsearchClient;
import co.elastic.clients.elasticsearch._helpers.bulk.BulkIngester;
import co.elastic.clients.elasticsearch._types.ElasticsearchException;

void main(String[] args) throws Exception {
  try (var client = ElasticsearchClient.of(b -> b.host(args[0]).apiKey(args[1]))) {
    setUp(client);
    var document = Map.of("message", "a");
    IO.println(client.index(r -> r.index("java").document(document)).result());
    IO.println(client.create(r -> r.index("java").id("1").document(document)).result());
    var again = client.bulk(r -> r.operations(o -> o.create(c -> c.index("java").id("1").document(document))));
    IO.println(again.items().get(0).error().type());
    try (BulkIngester<Void> ingester = BulkIngester.of(b -> b.client(client))) {
      for (int i = 0; i < 98; i++) ingester.add(o -> o.index(c -> c.index("java").document(document)));
    }
    try {
      client.index(r -> r.index("other").document(document));
    } catch (ElasticsearchException refusal) {
      IO.println(refusal.error().type());
    }
  }
}

void setUp(ElasticsearchClient client) throws Exception {
  client.info();
  client.license().get();
  client.xpack().info();
  client.cat().health();
  client.cat().templates(r -> r.name("java"));
  client.nodes().info(r -> r.nodeId("ingest"));
  client.cluster().health();
  client.cluster().getComponentTemplate(r -> r.name("java"));
  client.ilm().getLifecycle(r -> r.name("java"));
  client.ingest().getPipeline(r -> r.id("java"));
  var indices = client.indices();
  indices.create(r -> r.index("java"));
  indices.get(r -> r.index("java"));
  indices.getTemplate(r -> r.name("java"));
  indices.getIndexTemplate(r -> r.name("java"));
  indices.putIndexTemplate(r -> r.name("java").indexPatterns("java*"));
  indices.createDataStream(r -> r.name("java"));
  indices.getDataStream(r -> r.name("java"));
  indices.getAlias(r -> r.name("java"));
  indices.putAlias(r -> r.index("java").name("java"));
  indices.getMapping(r -> r.index("java"));
  indices.putMapping(r -> r.index("java"));
  indices.getSettings(r -> r.index("java"));
  indices.refresh();
  indices.flush(r -> r.index("java"));
}
