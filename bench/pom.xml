<?xml version="1.0" encoding="UTF-8"?>
<!-- The servers that Zoolog is compared with, one profile for each; nothing is compiled here. `cargo xtask bench` copies the jars of a
     profile to target/bench/jars/PROFILE with the goal dependency:copy-dependencies. -->
<project xmlns="http://maven.apache.org/POM/4.0.0"
         xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 http://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>
  <groupId>zoolog.bench</groupId>
  <artifactId>peers</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <name>Servers to measure beside</name>

  <build>
    <pluginManagement>
      <plugins>
        <plugin>
          <groupId>org.apache.maven.plugins</groupId>
          <artifactId>maven-dependency-plugin</artifactId>
          <version>3.8.1</version>
        </plugin>
      </plugins>
    </pluginManagement>
  </build>

  <profiles>
    <profile>
      <id>zookeeper-3.9.5</id>
      <dependencies>
        <dependency>
          <groupId>org.apache.zookeeper</groupId>
          <artifactId>zookeeper</artifactId>
          <version>3.9.5</version>
        </dependency>
        <!-- The server needs these at run time and leaves them to its distribution. -->
        <dependency>
          <groupId>io.dropwizard.metrics</groupId>
          <artifactId>metrics-core</artifactId>
          <version>4.2.37</version>
        </dependency>
        <dependency>
          <groupId>org.xerial.snappy</groupId>
          <artifactId>snappy-java</artifactId>
          <version>1.1.10.8</version>
        </dependency>
      </dependencies>
    </profile>
    <profile>
      <id>kafka-4.3.1</id>
      <dependencies>
        <dependency>
          <groupId>org.apache.kafka</groupId>
          <artifactId>kafka_2.13</artifactId>
          <version>4.3.1</version>
        </dependency>
        <!-- The producer and consumer performance tools. -->
        <dependency>
          <groupId>org.apache.kafka</groupId>
          <artifactId>kafka-tools</artifactId>
          <version>4.3.1</version>
        </dependency>
      </dependencies>
    </profile>
    <profile>
      <id>mirror-maker-4.3.1</id>
      <dependencies>
        <dependency>
          <groupId>org.apache.kafka</groupId>
          <artifactId>connect-mirror</artifactId>
          <version>4.3.1</version>
        </dependency>
      </dependencies>
    </profile>
    <profile>
      <!-- For `cargo xtask fixture-bench`: Kafka's embedded server, and the libraries of the test and of Zoolog's fixture. -->
      <id>test-kit-4.3.1</id>
      <dependencies>
        <dependency>
          <groupId>org.apache.kafka</groupId>
          <artifactId>kafka-test-common-runtime</artifactId>
          <version>4.3.1</version>
        </dependency>
        <dependency>
          <groupId>org.apache.avro</groupId>
          <artifactId>avro</artifactId>
          <version>1.12.1</version>
        </dependency>
        <dependency>
          <groupId>com.google.code.gson</groupId>
          <artifactId>gson</artifactId>
          <version>2.13.2</version>
        </dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
