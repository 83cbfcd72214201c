"""The workload of a small shop, which gives every page of the console something to show."""

import json
import random
import threading

from confluent_kafka import Consumer, Producer, TopicPartition
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

from harness import topics
from harness.waiting import wait_until

CITIES = ["Lisbon", "Oslo", "Kyoto", "Nairobi", "Quito", "Tallinn"]
ITEMS = ["green tea", "espresso beans", "teapot", "filter papers", "milk jug"]
ORDERS = 240
SETTINGS: dict[str, dict[str, object]] = {
    "/shop/config/checkout": {"currency": "EUR", "retries": 3, "methods": ["card", "invoice"], "limits": {"order": 2500}},
    "/shop/config/features": {"gift_wrap": True, "same_day": False},
    "/shop/config/search": {"shards": 4},
}


class Shop:
    """Its clients stay connected until it is closed."""

    def __init__(self, zk: str, kafka: str) -> None:
        self.kafka = kafka
        self.dice = random.Random(7)
        self.orders = 0
        self.producer = Producer({"bootstrap.servers": kafka, "compression.type": "lz4", "sticky.partitioning.linger.ms": 0})
        self.clients = [KazooClient(hosts=zk, timeout=30) for _ in range(3)]
        self.zk = self.clients[0]
        self.consumer = self._consumer("fulfilment")

    def _consumer(self, group: str) -> Consumer:
        settings = {"group.id": group, "client.id": f"{group}-1", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        return Consumer({"bootstrap.servers": self.kafka, "max.poll.interval.ms": 3_600_000, **settings})

    def open(self) -> None:
        """Sets everything up."""
        for client in self.clients:
            client.start(30)
        for name, partitions in [("orders", 6), ("payments", 3), ("shipments", 3), ("page-views", 4)]:
            topics.create(self.kafka, name, partitions, copies=3)
        self.order(ORDERS)
        self._groups()
        self._znodes()
        self._locks()

    def order(self, count: int) -> None:
        """Writes this many orders, and their related records."""
        for _ in range(count):
            self.orders += 1
            item, city = self.dice.choice(ITEMS), self.dice.choice(CITIES)
            order = {"id": 1000 + self.orders, "item": item, "total": self.dice.randrange(300, 9000) / 100, "to": {"city": city}}
            key = f"customer-{self.dice.randrange(10, 99)}"
            self.producer.produce("orders", json.dumps(order), key, self.orders % 6, headers={"source": "web"})
            self.producer.produce(self.dice.choice(["payments", "shipments", "page-views", "page-views"]), item, key)
        assert self.producer.flush(60) == 0

    def work(self, turn: int) -> None:
        """A short burst of ZooKeeper and Kafka activity."""
        self.order(5 + turn * 7 % 23)
        self.zk.create(f"/shop/jobs/pack-{turn}", json.dumps({"order": 1000 + self.orders}).encode(), makepath=True)
        if turn % 2:
            self.zk.delete(f"/shop/jobs/pack-{turn - 1}")
        if turn % 3 == 0:
            self.zk.set("/shop/config/search", json.dumps({"shards": 4, "indexed": self.orders}).encode())

    def _groups(self) -> None:
        self.consumer.subscribe(["orders"])
        wait_until(lambda: self.consumer.poll(0.2), 60, "the group's first record")
        read = [TopicPartition("orders", partition, 40 - 3 * partition) for partition in range(6)]
        self.consumer.commit(offsets=read, asynchronous=False)
        for group, offset in [("billing", 10), ("fraud-check", 38)]:
            consumer = self._consumer(group)
            consumer.commit(offsets=[TopicPartition("orders", partition, offset) for partition in range(6)], asynchronous=False)
            consumer.close()

    def _znodes(self) -> None:
        for path, settings in SETTINGS.items():
            self.zk.create(path, json.dumps({**settings, "draft": True}).encode(), makepath=True)
            self.zk.set(path, json.dumps(settings).encode())
        self.zk.create("/shop/vault", b"gold", acl=[make_digest_acl("ann", "secret", all=True)])
        for number, client in enumerate(self.clients, 1):
            address = f"10.0.4.{number}:8443".encode()
            client.create(f"/shop/services/checkout/web-{number}", address, ephemeral=True, makepath=True)
            client.get("/shop/config/checkout", watch=lambda _: None)

    def _locks(self) -> None:
        self.locks = [client.Lock("/shop/locks/stock", f"worker-{number}") for number, client in enumerate(self.clients, 1)]
        self.locks[0].acquire()
        for waiting in (2, 3):
            threading.Thread(target=self._wait_for_lock, args=(waiting - 1,), daemon=True).start()
            self._until_contenders(waiting)

    def _wait_for_lock(self, number: int) -> None:
        try:
            self.locks[number].acquire()
        except Exception:
            # The shop closes while it waits.
            return

    def _until_contenders(self, count: int) -> None:
        wait_until(lambda: len(self.locks[0].contenders()) == count, what=f"{count} contenders")

    def close(self) -> None:
        """Ends the clients."""
        self.consumer.close()
        self.producer.close()
        for client in reversed(self.clients):
            client.stop()
            client.close()
