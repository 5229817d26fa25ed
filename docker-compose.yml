# Three nodes, each broker and controller. From the host: 127.0.0.1:9092, 9094, 9096.
# From other containers of this network: highwater-1:19092, highwater-2:19092, highwater-3:19092.
# Metrics: http://127.0.0.1:9404/metrics, 9405 and 9406; highwater-1:9404 and so on within the network.
# Any config key can be set as an environment variable, by the rule of the official Kafka image:
# log.retention.hours is KAFKA_LOG_RETENTION_HOURS.

x-node: &node
  image: ${HIGHWATER_IMAGE:-highwater}
  build: .
  restart: unless-stopped
  stop_grace_period: 30s
  # Only the volume is written.
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  CLUSTER_ID: aGlnaHdhdGVyLWNvbXBvcw
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@highwater-1:9093,2@highwater-2:9093,3@highwater-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"
  KAFKA_HIGHWATER_METRICS_LISTENER: ":9404"

services:
  highwater-1:
    <<: *node
    # Only this machine may connect: the listeners have no encryption or authentication.
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9404:9404"]
    volumes: ["highwater-1:/var/lib/highwater"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: "1"
      KAFKA_BROKER_RACK: a
      KAFKA_LISTENERS: INTERNAL://:19092,EXTERNAL://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://highwater-1:19092,EXTERNAL://127.0.0.1:9092
    healthcheck: &healthcheck
      test: ["CMD", "/highwater", "health", "--bootstrap", "127.0.0.1:19092"]
      interval: 2s
      timeout: 5s
      retries: 5
      start_period: 60s

  highwater-2:
    <<: *node
    ports: ["127.0.0.1:9094:9094", "127.0.0.1:9405:9404"]
    volumes: ["highwater-2:/var/lib/highwater"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: "2"
      KAFKA_BROKER_RACK: b
      KAFKA_LISTENERS: INTERNAL://:19092,EXTERNAL://:9094,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://highwater-2:19092,EXTERNAL://127.0.0.1:9094
    healthcheck: *healthcheck

  highwater-3:
    <<: *node
    ports: ["127.0.0.1:9096:9096", "127.0.0.1:9406:9404"]
    volumes: ["highwater-3:/var/lib/highwater"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: "3"
      KAFKA_BROKER_RACK: c
      KAFKA_LISTENERS: INTERNAL://:19092,EXTERNAL://:9096,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://highwater-3:19092,EXTERNAL://127.0.0.1:9096
    healthcheck: *healthcheck

volumes:
  highwater-1:
  highwater-2:
  highwater-3:
