# Three nodes, each broker and controller, with the lab and the fault API at http://127.0.0.1:9080.
# Clients on the host use 127.0.0.1:9092, 9094 and 9096; other containers use highwater-1:19092 to
# highwater-3:19092. `--profile monitoring` adds Prometheus and Grafana. See docs/running/containers.md.
#
# Any configuration key can be set as a variable: log.retention.hours is KAFKA_LOG_RETENTION_HOURS.
# Ports are published on loopback only, because nothing here has encryption or authentication.

x-restricted: &restricted
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-highwater: &highwater
  <<: *restricted
  image: ${HIGHWATER_IMAGE:-highwater}
  build: .
  stop_grace_period: 30s
  read_only: true

x-node: &node
  <<: *highwater
  # The `lab` service can inject faults into the node, which also runs without it.
  command: [serve, --supervisor, "lab:9081"]

# The defaults of the tools, as in `docker compose exec highwater-1 /highwater topics --list`.
x-tools: &tools
  HIGHWATER_BOOTSTRAP: highwater-1:19092,highwater-2:19092,highwater-3:19092
  HIGHWATER_CONTROL: lab:9080

x-environment: &environment
  <<: *tools
  CLUSTER_ID: aGlnaHdhdGVyLWNvbXBvcw
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@highwater-1:9093,2@highwater-2:9093,3@highwater-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT,REPLICATION:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: REPLICATION
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"
  KAFKA_HIGHWATER_METRICS_LISTENER: ":9404"

services:
  highwater-1:
    <<: *node
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9404:9404"]
    volumes: ["highwater-1:/var/lib/highwater"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: "1"
      KAFKA_BROKER_RACK: a
      KAFKA_LISTENERS: INTERNAL://:19092,EXTERNAL://:9092,REPLICATION://:19093,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://highwater-1:19092,EXTERNAL://127.0.0.1:9092,REPLICATION://highwater-1:19093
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
      KAFKA_LISTENERS: INTERNAL://:19092,EXTERNAL://:9094,REPLICATION://:19093,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://highwater-2:19092,EXTERNAL://127.0.0.1:9094,REPLICATION://highwater-2:19093
    healthcheck: *healthcheck

  highwater-3:
    <<: *node
    ports: ["127.0.0.1:9096:9096", "127.0.0.1:9406:9404"]
    volumes: ["highwater-3:/var/lib/highwater"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: "3"
      KAFKA_BROKER_RACK: c
      KAFKA_LISTENERS: INTERNAL://:19092,EXTERNAL://:9096,REPLICATION://:19093,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://highwater-3:19092,EXTERNAL://127.0.0.1:9096,REPLICATION://highwater-3:19093
    healthcheck: *healthcheck

  # No traffic passes through this service. Stopping it clears the link and client faults.
  lab:
    <<: *highwater
    command: [up, --lab, --control, "0.0.0.0:9080", --remote, "0.0.0.0:9081", --data, /nodes]
    ports: ["127.0.0.1:9080:9080"]
    environment:
      <<: *tools
      # At this address, commands find the token that the lab generates for nodes with SASL or ACLs.
      HIGHWATER_CONTROL: 127.0.0.1:9080
    # The image declares this volume. Without a mount, each new container would leave one behind.
    tmpfs: [/var/lib/highwater]
    # For `highwater action read-replica`.
    volumes:
      - highwater-1:/nodes/node1/data:ro
      - highwater-2:/nodes/node2/data:ro
      - highwater-3:/nodes/node3/data:ro

  prometheus:
    <<: *restricted
    profiles: [monitoring]
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./docker/monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - prometheus:/prometheus

  grafana:
    <<: *restricted
    profiles: [monitoring]
    image: grafana/grafana:12.1.1
    ports: ["127.0.0.1:3000:3000"]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/provisioning/dashboards/replication.json
    volumes:
      - ./docker/monitoring/datasources:/etc/grafana/provisioning/datasources:ro
      - ./docker/monitoring/dashboards:/etc/grafana/provisioning/dashboards:ro

volumes:
  highwater-1:
  highwater-2:
  highwater-3:
  prometheus:
