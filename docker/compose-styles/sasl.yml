# SASL with a JAAS file. The init container logs in with PLAIN and creates a SCRAM user.
services:
  kafka:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    environment:
      CLUSTER_ID: Y29tcG9zZS1zdHlsZXMtMw
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_LISTENERS: SASL_PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: SASL_PLAINTEXT://kafka:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:SASL_PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_INTER_BROKER_LISTENER_NAME: SASL_PLAINTEXT
      KAFKA_SASL_ENABLED_MECHANISMS: PLAIN,SCRAM-SHA-512
      KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
      KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
      KAFKA_OPTS: -Djava.security.auth.login.config=/etc/kafka/secrets/server.jaas
      KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
      KAFKA_SUPER_USERS: User:admin;User:app
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
    volumes: ["data:/var/lib/kafka/data", "./secrets:/etc/kafka/secrets:ro"]
    healthcheck:
      test: >
        kafka-broker-api-versions --bootstrap-server localhost:9092
        --command-config /etc/kafka/secrets/admin.properties
      interval: 1s
      timeout: 10s
      retries: 60

  init:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    depends_on:
      kafka: { condition: service_healthy }
    volumes: ["./secrets:/etc/kafka/secrets:ro"]
    working_dir: /etc/kafka/secrets
    command:
      - sh
      - -ec
      - |
        kafka-configs --bootstrap-server kafka:9092 --command-config admin.properties --alter \
          --entity-type users --entity-name app --add-config 'SCRAM-SHA-512=[password=app-example]'
        kafka-topics --bootstrap-server kafka:9092 --command-config app.properties \
          --create --if-not-exists --topic orders --partitions 3

volumes:
  data:
