# Three Zoolog voters for development. See docs/operating/docker.md.
# There is no authentication, so the ports are published on the loopback address only.
x-node: &node
  image: ${ZOOLOG_IMAGE:?set ZOOLOG_IMAGE to the image that you loaded}
  restart: unless-stopped
  # A clean shutdown takes at most 30 s.
  stop_grace_period: 40s
  healthcheck:
    # BusyBox's wget would use http_proxy even for localhost.
    test: wget -Y off -q -O - http://localhost:8080/readyz
    interval: 2s
    retries: 30

x-environment: &environment
  KAFKA_LISTENERS: INTERNAL://:19092,HOST://:9092,CONTROLLER://:19093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@zoolog1:19093,2@zoolog2:19093,3@zoolog3:19093
  # Commands run with `docker compose exec` need the listener that is reachable from a container.
  ZOOLOG_KAFKA: localhost:19092

services:
  zoolog1:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://zoolog1:19092,HOST://localhost:9092
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:2181:2181", "127.0.0.1:8080:8080"]
    volumes: ["data1:/var/lib/kafka/data"]
  zoolog2:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://zoolog2:19092,HOST://localhost:9093
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:2182:2181", "127.0.0.1:8081:8080"]
    volumes: ["data2:/var/lib/kafka/data"]
  zoolog3:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://zoolog3:19092,HOST://localhost:9094
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:2183:2181", "127.0.0.1:8082:8080"]
    volumes: ["data3:/var/lib/kafka/data"]

volumes:
  data1:
  data2:
  data3:
