# In the style of wurstmeister/kafka and wurstmeister/zookeeper: no broker id, a host name instead of
# listeners, topics from a variable, and a volume on /kafka.
services:
  zookeeper:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    volumes: ["metadata:/opt/zookeeper-3.4.13/data"]
    healthcheck:
      test: echo ruok | nc localhost 2181 | grep imok
      interval: 1s
      retries: 60

  kafka:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    command: [start-kafka.sh]
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_HOST_NAME: kafka
      KAFKA_CREATE_TOPICS: orders:3:1,prices:2:1:compact
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
    volumes: ["data:/kafka"]
    healthcheck:
      test: $$KAFKA_HOME/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list | grep prices
      interval: 1s
      timeout: 10s
      retries: 60

  init:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    depends_on:
      kafka: { condition: service_healthy }
    command: >
      sh -c "kafka-topics.sh --bootstrap-server kafka:9092 --describe --topic prices |
      grep 'PartitionCount: 2.*cleanup.policy=compact'"

volumes:
  metadata:
  data:
