# In the style of confluentinc/cp-kafka: a dedicated controller, a broker without KAFKA_LISTENERS,
# and an init container that waits with cub.
x-environment: &environment
  CLUSTER_ID: Y29tcG9zZS1zdHlsZXMtMQ
  KAFKA_CONTROLLER_QUORUM_VOTERS: 100@controller:29093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  KAFKA_LOG4J_ROOT_LOGLEVEL: INFO

services:
  controller:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    environment:
      <<: *environment
      KAFKA_NODE_ID: 100
      KAFKA_PROCESS_ROLES: controller
      KAFKA_LISTENERS: CONTROLLER://controller:29093
    volumes: ["metadata:/var/lib/kafka/data"]
    healthcheck:
      test: [CMD, nc, -z, controller, "29093"]
      interval: 1s
      retries: 60

  kafka:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    depends_on:
      controller: { condition: service_healthy }
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092,PLAINTEXT_HOST://localhost:29092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_JMX_PORT: 9101
    volumes: ["data:/var/lib/kafka/data"]
    healthcheck:
      test: [CMD-SHELL, kafka-topics --bootstrap-server localhost:9092 --list]
      interval: 1s
      timeout: 10s
      retries: 60

  init:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    depends_on: [kafka]
    entrypoint: [bash, -ec]
    command:
      - |
        cub kafka-ready -b kafka:9092 1 60
        kafka-topics --bootstrap-server kafka:9092 --create --if-not-exists --topic orders --partitions 3
        kafka-configs --bootstrap-server kafka:9092 --alter --entity-type topics --entity-name orders \
          --add-config retention.ms=86400000

volumes:
  metadata:
  data:
