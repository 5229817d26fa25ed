# In the style of Confluent's images, which declare volumes: only one broker has a named one, and the
# other services keep their data across `up --force-recreate`, but not across `down`.
x-broker: &broker
  image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
  depends_on: [zookeeper]
  healthcheck:
    test: kafka-topics --bootstrap-server localhost:9092 --list
    interval: 1s
    timeout: 10s
    retries: 60

x-settings: &settings
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0

services:
  zookeeper:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    environment:
      ZOOKEEPER_CLIENT_PORT: 2181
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
    volumes: ["data:/var/lib/kafka/data"]

  two:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://two:9092

  init:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    entrypoint: [bash, -ec]
    command:
      - |
        cub kafka-ready -b kafka:9092 2 60
        kafka-topics --bootstrap-server kafka:9092 --create --if-not-exists --topic orders \
          --partitions 4 --replication-factor 1

volumes:
  data:
