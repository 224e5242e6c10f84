<!-- Elastic's Java client, for ../elasticsearch_test.py. install.sh downloads it. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>lignum</groupId>
  <artifactId>elasticsearch-client-test</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>co.elastic.clients</groupId>
      <artifactId>elasticsearch-java</artifactId>
      <version>9.5.7</version>
    </dependency>
  </dependencies>
</project>
