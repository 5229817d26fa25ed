# In the style of bitnami/kafka 4: KAFKA_CFG_ variables, no voters, and a volume on /bitnami.
services:
  kafka:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    environment:
      - KAFKA_KRAFT_CLUSTER_ID=Y29tcG9zZS1zdHlsZXMtMg
      - KAFKA_CFG_NODE_ID=0
      - KAFKA_CFG_PROCESS_ROLES=controller,broker
      - KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093
      - KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092
      - KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
      - KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
      - KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR=1
      - KAFKA_CFG_GROUP_INITIAL_REBALANCE_DELAY_MS=0
      - ALLOW_PLAINTEXT_LISTENER=yes
    volumes: ["data:/bitnami"]
    healthcheck:
      test: [CMD-SHELL, kafka-topics.sh --bootstrap-server localhost:9092 --list]
      interval: 1s
      timeout: 10s
      retries: 60

  init:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    depends_on:
      kafka: { condition: service_healthy }
    command: >
      /opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server kafka:9092
      --create --if-not-exists --topic orders --partitions 3

volumes:
  data:
