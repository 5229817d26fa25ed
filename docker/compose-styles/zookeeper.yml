# In the style of confluentinc/cp-zookeeper and cp-kafka: two brokers that join through
# zookeeper.connect, and an init container that waits with cub.
x-broker: &broker
  image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
  depends_on:
    zk: { condition: service_healthy }
  healthcheck:
    test: kafka-topics --bootstrap-server localhost:9092 --list
    interval: 1s
    timeout: 10s
    retries: 60

x-settings: &settings
  KAFKA_ZOOKEEPER_CONNECT: zk:2181
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 2

services:
  zk:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    environment:
      ZOOKEEPER_CLIENT_PORT: 2181
    volumes: ["metadata:/var/lib/zookeeper/data"]
    healthcheck:
      test: echo srvr | nc localhost 2181 | grep Mode
      interval: 1s
      retries: 60

  kafka:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
    volumes: ["one:/var/lib/kafka/data"]

  two:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://two:9092
    volumes: ["two:/var/lib/kafka/data"]

  init:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    entrypoint: [bash, -ec]
    command:
      - |
        cub zk-ready zk:2181 60
        cub kafka-ready -b kafka:9092 2 60
        kafka-topics --bootstrap-server kafka:9092 --create --if-not-exists --topic orders \
          --partitions 3 --replication-factor 2

volumes:
  metadata:
  one:
  two:
