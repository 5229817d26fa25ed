<?xml version="1.0" encoding="UTF-8"?>
<!-- A Spring Kafka application whose test kills a leader. Run `tools/release/packages java`, then `mvn test`. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-starter-parent</artifactId>
    <version>4.2.1</version>
    <relativePath/>
  </parent>
  <groupId>highwater</groupId>
  <artifactId>spring-kafka-example</artifactId>
  <version>1</version>

  <properties>
    <java.version>25</java.version>
    <highwater.version>0.6.0</highwater.version>
    <highwater.repository>${project.baseUri}../../target/dist/maven</highwater.repository>
  </properties>

  <repositories>
    <repository>
      <id>highwater</id>
      <url>${highwater.repository}</url>
    </repository>
  </repositories>

  <dependencies>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-kafka</artifactId>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-test</artifactId>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>highwater</groupId>
      <artifactId>highwater-junit</artifactId>
      <version>${highwater.version}</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>highwater</groupId>
      <artifactId>highwater-junit</artifactId>
      <version>${highwater.version}</version>
      <classifier>${os.detected.classifier}</classifier>
      <scope>test</scope>
    </dependency>
  </dependencies>

  <build>
    <extensions>
      <!-- Sets os.detected.classifier. -->
      <extension>
        <groupId>kr.motd.maven</groupId>
        <artifactId>os-maven-plugin</artifactId>
        <version>1.7.1</version>
      </extension>
    </extensions>
    <plugins>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <configuration>
          <compilerArgs>
            <arg>-Xlint:all</arg>
            <arg>-Werror</arg>
          </compilerArgs>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
