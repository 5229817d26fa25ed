# In the style of confluentinc/confluent-local: only the addresses are set, and commands use bash's
# syntax under /bin/sh.
services:
  kafka:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    environment:
      KAFKA_LISTENERS: PLAINTEXT://kafka:9092,CONTROLLER://kafka:29093,PLAINTEXT_HOST://0.0.0.0:29092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092,PLAINTEXT_HOST://localhost:29092
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
    volumes: ["data:/tmp/kraft-combined-logs"]
    healthcheck:
      test: [CMD-SHELL, "source /etc/os-release && : </dev/tcp/kafka/9092 && grep -qx '1 2' <<<$$(echo {1..2})"]
      interval: 1s
      retries: 60

  init:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    depends_on:
      kafka: { condition: service_healthy }
    entrypoint: [/bin/sh, -ec]
    command:
      - |
        for topic in orders audit-{1..2}; do
          kafka-topics --bootstrap-server kafka:9092 --create --if-not-exists --topic $$topic --partitions 3
        done

volumes:
  data:
