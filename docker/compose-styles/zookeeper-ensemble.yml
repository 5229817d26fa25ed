# An ensemble with one server in the style of each ZooKeeper image, and two brokers in Bitnami's
# style that use a chroot. One has id 0, and the other's is generated.
x-check: &check
  interval: 1s
  timeout: 10s
  retries: 60

x-broker: &broker
  image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
  healthcheck:
    <<: *check
    test: kafka-topics.sh --bootstrap-server localhost:9092 --list

x-settings: &settings
  ALLOW_PLAINTEXT_LISTENER: "yes"
  KAFKA_CFG_ZOOKEEPER_CONNECT: official,bitnami:12181,confluent:22181/kafka
  KAFKA_CFG_NUM_PARTITIONS: 3
  KAFKA_CFG_DEFAULT_REPLICATION_FACTOR: 2
  KAFKA_CFG_INTER_BROKER_PROTOCOL_VERSION: "3.4"

services:
  official:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    command: [zkServer.sh, start-foreground]
    environment:
      ZOO_MY_ID: 1
      ZOO_SERVERS: server.1=0.0.0.0:2888:3888;2181 server.2=bitnami:2888:3888;12181 server.3=confluent:2888:3888;22181
    volumes: ["official:/data"]
    healthcheck:
      <<: *check
      test: [CMD, zkServer.sh, status]

  bitnami:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    user: "1001"
    environment:
      ALLOW_ANONYMOUS_LOGIN: "yes"
      ZOO_SERVER_ID: 2
      ZOO_PORT_NUMBER: 12181
      ZOO_SERVERS: official:2888:3888,0.0.0.0:2888:3888,confluent:2888:3888
    volumes: ["bitnami:/bitnami/zookeeper"]
    healthcheck:
      <<: *check
      test: echo ruok | nc -w 2 localhost 12181 | grep imok

  confluent:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    command: /etc/confluent/docker/run
    environment:
      ZOOKEEPER_SERVER_ID: 3
      ZOOKEEPER_CLIENT_PORT: 22181
      ZOOKEEPER_SERVERS: official:2888:3888;bitnami:2888:3888;confluent:2888:3888
      # As if from an env_file that it shares with the brokers.
      KAFKA_ZOOKEEPER_CONNECT: confluent:22181
      KAFKA_OPTS: -Dzookeeper.4lw.commands.whitelist=*
    volumes: ["confluent:/var/lib/zookeeper/data"]
    healthcheck:
      <<: *check
      test: [CMD, nc, -z, localhost, "22181"]

  kafka:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_CFG_BROKER_ID: 0
      KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
    volumes: ["one:/bitnami/kafka"]

  two:
    <<: *broker
    environment: *settings
    volumes: ["two:/bitnami/kafka"]

  init:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    entrypoint: [bash, -ec]
    command:
      - |
        cub kafka-ready -b kafka:9092 2 60
        kafka-topics.sh --bootstrap-server kafka:9092 --create --if-not-exists --topic orders
        kafka-topics.sh --bootstrap-server kafka:9092 --describe --topic orders | grep 'ReplicationFactor: 2'

volumes:
  official:
  bitnami:
  confluent:
  one:
  two:
