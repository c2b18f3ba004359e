<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Not a build: it names Spring for Apache Kafka, so that `mvn dependency:copy-dependencies` fetches it with its own Kafka client. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>coreline</groupId><artifactId>cases</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.springframework.kafka</groupId><artifactId>spring-kafka</artifactId><version>4.1.0</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
