apiVersion: v2
name: zoolog
description: A ZooKeeper ensemble and a Kafka cluster at once
type: application
version: 0.5.0
appVersion: "0.5.0"
