# In the style of the official ZooKeeper image and wurstmeister/kafka, which start as root: no variables
# for ZooKeeper, and host directories that Docker creates. The broker advertises another port than 9092.
services:
  zookeeper:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    volumes: ["${HOST_DIR:-.}/data:/data", "${HOST_DIR:-.}/datalog:/datalog"]
    healthcheck:
      test: echo ruok | nc localhost 2181 | grep imok
      interval: 1s
      retries: 60

  kafka:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9095
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
    volumes: ["${HOST_DIR:-.}/kafka:/kafka"]
    healthcheck:
      test: kafka-topics.sh --bootstrap-server localhost:9092 --list
      interval: 1s
      timeout: 10s
      retries: 60

  init:
    image: ${KAFKA_IMAGE:-highwater-kafka:8.0.0}
    depends_on:
      kafka: { condition: service_healthy }
    command: kafka-topics.sh --bootstrap-server kafka:9092 --create --if-not-exists --topic orders
