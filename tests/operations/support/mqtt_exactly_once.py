"""Clients with kept MQTT sessions that follow the specification's QoS 2 rules, and a run that injects random faults."""

import random
import select
import time

from mqtt_client import (CONNACK, DISCONNECT, PUBCOMP, PUBLISH, PUBREC, PUBREL, SUBACK, V3, V5, Client, Closed,
                         connect_packet, options, subscribe_packet)

PROGRESS_TIMEOUT = 60


class Device:
    """Keeps its session across connections to random routers. Never blocks."""

    def __init__(self, name, addresses, rng):
        self.name, self.addresses, self.rng = name, addresses, rng
        self.version = rng.choice([V3, V5])
        self.client, self.abandoned = None, None
        self.is_open = self.has_session = False
        self.active_at = self.connect_at = 0
        self.history = []

    def connect(self):
        self.active_at = time.monotonic()
        address = self.rng.choice(self.addresses)
        self.history.append(f"connect to {address}")
        self.client = Client(address, self.name, self.version, connect=False)
        self.client.send(connect_packet(self.version, self.name, clean_start=False, session_expiry=3600,
                                        receive_maximum=self.rng.choice([1, 5, None])))

    def drop(self):
        """Gives the connection up. In half of all cases, the router does not notice that."""
        self.history.append("drop")
        if self.abandoned:
            self.abandoned.abort()
        if self.client and self.rng.random() < 0.5:
            self.client.abort()
        self.abandoned, self.client, self.is_open = self.client, None, False
        self.connect_at = time.monotonic() + self.rng.choice([0, 0.05])

    def step(self, drop_rate):
        """Handles the waiting packets. Drops the connection before a packet with the probability `drop_rate`."""
        try:
            if not self.client and time.monotonic() >= self.connect_at:
                self.connect()
            # Only faults excuse a silent connection, so a stall fails the run once they have ended.
            if self.client and drop_rate and time.monotonic() > self.active_at + 1:
                return self.drop()
            while self.client and select.select([self.client.socket], [], [], 0)[0] + [*self.client._input[:1]]:
                packet = self.client.receive(timeout=0)
                self.active_at = time.monotonic()
                if self.rng.random() < drop_rate:
                    return self.drop()
                self.history.append(packet)
                self.handle(packet)
            if self.is_open:
                self.act()
        except TimeoutError:
            pass
        except (Closed, OSError):
            self.drop()

    def handle(self, packet):
        if packet.type == DISCONNECT or (packet.type == CONNACK and packet.reason):
            return self.drop()
        if packet.type != CONNACK:
            return self.on_packet(packet)
        assert packet.session_present or not self.has_session, f"{self.name} has lost its session"
        self.is_open = self.has_session = True
        self.on_open()

    def on_open(self):
        pass

    def act(self):
        pass

    def close(self):
        for client in filter(None, (self.client, self.abandoned)):
            client.abort()


class Publisher(Device):
    """Publishes consecutive numbers, and reuses each packet id as early as it may."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.window = self.rng.choice([1, 4, 16])
        self.exchanges = {}  # by packet id, oldest first: the number, or None after the PUBREC
        self.sent = self.limit = 0
        self.refused = set()

    def send(self, packet_id, dup):
        if (number := self.exchanges[packet_id]) is None:
            return self.client.send_ack(PUBREL, packet_id)
        self.history.append(f"publish {number} as {packet_id}")
        self.client.send_publish(f"t/{self.name}", str(number), 2, packet_id=packet_id, dup=dup)

    def on_open(self):
        for packet_id in self.exchanges:
            self.send(packet_id, dup=True)

    def act(self):
        while len(self.exchanges) < self.window and self.sent < self.limit:
            packet_id = min(set(range(1, self.window + 1)) - set(self.exchanges))
            self.exchanges[packet_id] = self.sent
            self.sent += 1
            self.send(packet_id, dup=False)

    def on_packet(self, packet):
        number = self.exchanges[packet.packet_id]
        assert packet.type == (PUBCOMP if number is None else PUBREC), packet
        if packet.type == PUBREC and packet.reason < 0x80:
            self.exchanges[packet.packet_id] = None
            return self.send(packet.packet_id, dup=False)
        del self.exchanges[packet.packet_id]
        if packet.type == PUBREC:
            self.refused.add(number)


class Subscriber(Device):
    """Passes a message to its application at the PUBLISH, or with `at_release` at the PUBREL."""

    def __init__(self, name, addresses, rng, publishers, at_release):
        super().__init__(name, addresses, rng)
        self.publishers, self.at_release = {f"t/{one.name}": one for one in publishers}, at_release
        self.is_subscribed = False
        self.unreleased = {}
        self.next = dict.fromkeys(self.publishers, 0)

    def on_open(self):
        if not self.is_subscribed:
            self.client.send(subscribe_packet(self.version, 1, [("t/+", options(2))]))

    def on_packet(self, packet):
        if packet.type == SUBACK:
            self.is_subscribed = packet.reasons == [2]
            return self.on_open()
        if packet.type == PUBLISH:
            assert packet.qos == 2, packet
            if packet.packet_id not in self.unreleased:
                self.unreleased[packet.packet_id] = packet
                if not self.at_release:
                    self.deliver(packet)
            return self.client.send_ack(PUBREC, packet.packet_id)
        assert packet.type == PUBREL, packet
        if (message := self.unreleased.pop(packet.packet_id, None)) and self.at_release:
            self.deliver(message)
        self.client.send_ack(PUBCOMP, packet.packet_id, 0 if message else 0x92)

    def missing_before(self, topic, end):
        return [number for number in range(self.next[topic], end) if number not in self.publishers[topic].refused]

    def deliver(self, message):
        topic, number = message.topic, int(message.payload)
        assert number >= self.next[topic], f"{self.name} got {message} again or late"
        assert not self.missing_before(topic, number), f"{self.name} got {message} instead of {self.next[topic]}"
        self.next[topic] = number + 1

    def has_all(self):
        return not self.unreleased and not any(self.missing_before(topic, one.sent)
                                               for topic, one in self.publishers.items())


def run_with_faults(cluster, seed, seconds):
    """Exchanges messages while connections and processes fail, and returns the number of messages."""
    print(f"seed {seed}")
    rng = random.Random(seed)
    addresses = [cluster.address(name, "mqtt") for name in ("r1", "r2")]
    publishers = [Publisher(f"p{i}-{seed}", addresses, rng) for i in range(3)]
    subscribers = [Subscriber(f"s{i}-{seed}", addresses, rng, publishers, i % 2 == 0) for i in range(4)]
    devices = publishers + subscribers

    def run_until(done, drop_rate=0):
        deadline = time.monotonic() + PROGRESS_TIMEOUT
        while not done():
            assert time.monotonic() < deadline, "no progress"
            for publisher in publishers:
                if drop_rate:  # the limit on the backlog keeps the last phase short
                    publisher.limit = min(one.next[f"t/{publisher.name}"] for one in subscribers) + 40
            for device in devices:
                device.step(drop_rate)
            select.select([device.client.socket for device in devices if device.client], [], [], 0.01)

    def run_for(duration):
        end = time.monotonic() + duration
        run_until(lambda: time.monotonic() > end, drop_rate=rng.choice([0.002, 0.02, 0.05]))

    def catch_up():
        for publisher in publishers:
            publisher.limit = publisher.sent + 5
        run_until(lambda: all(one.sent == one.limit and not one.exchanges for one in publishers)
                  and all(one.has_all() for one in subscribers))

    try:
        run_until(lambda: all(one.is_subscribed for one in subscribers))
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            run_for(rng.uniform(0.2, 1))
            victim = rng.choice(["r1", "r2", rng.choice([node["id"] for node in cluster.config["nodes"]])])
            stop, start = rng.choice([(cluster.kill, cluster.start)] * 2 + [(cluster.pause, cluster.resume)])
            for device in devices:
                device.history.append(f"{stop.__name__} {victim}")
            stop(victim)
            run_for(rng.choice([0.05, 0.5, 2]))
            start(victim)
            if rng.random() < 0.3:
                catch_up()
        catch_up()
    except Exception:
        for device in devices:
            print(f"--- {device.name}, version {device.version}", *device.history[-60:], sep="\n")
        raise
    finally:
        for device in devices:
            device.close()
    return sum(publisher.sent for publisher in publishers)
