"""A fleet of MQTT devices that change routers during random faults, and a model of the state that they must reach.

A device never closes a connection that it gives up. It repeats an operation on new connections until that is
acknowledged, so the model needs only each device's last operations.
"""

import contextlib
import queue
import random
import threading
import time

from cluster import TIMEOUT, eventually
from cluster_helpers import heal
from mqtt_client import CONNACK, PUBACK, PUBLISH, SUBACK, UNSUBACK, V3, V5, Client, Closed, Will
from mqtt_client import connect_packet, options, subscribe_packet, unsubscribe_packet
from mqtt_routers import connection_count, queue_of, retained
from relays import cut

DEVICES = 8
LOST = (Closed, OSError)  # the latter includes timeouts


class Device(threading.Thread):
    """Owns the retained topics status/NAME and value/NAME, and subscribes to the values of other devices."""

    def __init__(self, number, addresses, rng):
        super().__init__(name=f"d{number}", daemon=True)
        self.addresses, self.rng = addresses, rng
        self.is_kept, self.version = number % 2 == 1, rng.choice([V3, V5])
        self.subscribes = number % 4 != 0
        self.tasks, self.history, self.error, self.is_stopped = queue.Queue(), [], None, False
        self.client, self.abandoned, self.router = None, [], number % 2
        self.has_session, self.is_online = False, False
        # The model: what the broker has acknowledged.
        self.value, self.filters = "", set()
        self.last_received = {}

    def run(self):
        try:
            while not self.is_stopped:
                if self.tasks.empty():
                    self.insist(self.listen)
                    continue
                self.tasks.get()()
                self.tasks.task_done()
        except Exception as error:
            self.error = error

    def note(self, text):
        self.history.append(f"{time.monotonic() % 1000:.2f} {text}")

    def insist(self, operation):
        while not self.is_stopped:
            try:
                if not self.client:
                    self.connect()
                return operation()
            except LOST as error:
                self.note(f"gives up: {error!r:.100}")
                self.move()
                time.sleep(0.05)

    def move(self):
        """Goes on at the other router, and leaves the old socket open."""
        self.abandoned += [self.client] if self.client else []
        self.client, self.router, self.is_online = None, 1 - self.router, False

    def await_packet(self, kind, timeout=None):
        # Some attempts end before a takeover can, so that their CONNECT is left behind.
        deadline = time.monotonic() + (timeout or self.rng.choice([0.5, 1.5, 4]))
        while (packet := self.client.receive(timeout=max(0.001, deadline - time.monotonic()))).type != kind:
            if packet.type == PUBLISH:
                self.last_received[packet.topic] = packet.payload.decode()
                self.client.ack(packet)
        return packet

    def listen(self):
        with contextlib.suppress(TimeoutError):
            self.await_packet(None, timeout=0.05)

    def connect(self):
        self.note(f"connects to r{self.router + 1}")
        self.client = Client(self.addresses[self.router], self.name, self.version, connect=False)
        keeps = {"session_expiry": 3600} if self.is_kept else {}
        # Only MQTT 5 can start a kept session with a Clean Start.
        clean_start = not self.is_kept or (not self.has_session and self.version == V5)
        self.client.send(connect_packet(self.version, self.name, clean_start, **keeps,
                                        will=Will(f"status/{self.name}", "offline", qos=1, retain=True)))
        connack = self.await_packet(CONNACK)
        if connack.reason != 0:
            raise Closed()
        assert connack.session_present or clean_start or not self.has_session, f"{self.name} has lost its session"
        self.send_retained(f"status/{self.name}", "online")
        # As most clients do, it repeats its subscriptions whether or not the session is present.
        for topic in sorted(self.filters):
            self.send_subscribe(topic)
        self.has_session, self.is_online = self.is_kept, True

    def send_retained(self, topic, value):
        self.client.send_publish(topic, value, qos=1, retain=True)
        assert self.await_packet(PUBACK).reason < 0x80

    def send_subscribe(self, topic):
        self.client.send(subscribe_packet(self.version, self.client.next_id(), [(topic, options(1))]))
        if self.await_packet(SUBACK).reasons != [1]:
            raise Closed()

    def send_unsubscribe(self, topic):
        self.client.send(unsubscribe_packet(self.version, self.client.next_id(), [topic]))
        if any(reason >= 0x80 for reason in self.await_packet(UNSUBACK).reasons):
            raise Closed()

    # Tasks

    def set_value(self, value):
        self.note(f"publishes {value!r}")
        self.insist(lambda: self.send_retained(f"value/{self.name}", value))
        self.value = value

    def toggle(self, topic):
        self.note(f"toggles {topic}")
        if topic in self.filters:
            self.filters.remove(topic)
            self.insist(lambda: self.send_unsubscribe(topic))
        else:
            self.insist(lambda: self.send_subscribe(topic))
            self.filters.add(topic)

    def start_over(self):
        self.note("starts a new session")
        self.move()
        if self.version == V5:
            self.has_session, self.filters = False, set()

    def plan(self, rng, label):
        for step in range(rng.randint(2, 6)):
            value, topic = rng.choice([f"{label}.{step}"] * 5 + [""]), f"value/d{rng.randrange(3)}"
            choices = [lambda value=value: self.set_value(value)] * 3 + [self.move] * 2
            if self.subscribes:
                choices += [lambda topic=topic: self.toggle(topic)] * 4 + [self.start_over]
            self.tasks.put(rng.choice(choices))
            self.tasks.put(lambda pause=rng.uniform(0, 0.4): time.sleep(pause))


def differences(cluster, devices):
    """Returns how the broker and the subscribers differ from the model."""
    values = {f"value/{device.name}": device.value for device in devices if device.value}
    expected = values | {f"status/{device.name}": "online" for device in devices}
    stored = retained(cluster, "#")
    found = [f"{topic} is retained as {stored.get(topic)!r} instead of {expected.get(topic)!r}"
             for topic in sorted(expected | stored) if stored.get(topic) != expected.get(topic)]
    bindings = cluster.get("exchanges/%2F/amq.topic/bindings/source")
    for device in devices:
        bound = {one["arguments"]["x-mqtt-filter"] for one in bindings if one["destination"] == queue_of(device.name)}
        if bound != device.filters:
            found.append(f"{device.name} is subscribed to {bound} instead of {device.filters}")
        found += [f"{device.name} has last received {device.last_received.get(topic)!r} instead of {values[topic]!r} "
                  f"for {topic}" for topic in device.filters & values.keys()
                  if device.last_received.get(topic) != values[topic]]
    return found


@contextlib.contextmanager
def killed(cluster, name):
    cluster.kill(name)
    yield
    cluster.start(name, wait=False)


@contextlib.contextmanager
def stopped(cluster, name):
    assert cluster.stop(name) == 0
    yield
    cluster.start(name, wait=False)


def faults_of(cluster, links, rng):
    """Returns the kinds of fault by name, each as a context manager. `links` has the relays of each router."""
    router, node = rng.choice(["r1", "r2"]), rng.choice(cluster.config["nodes"])["id"]
    return {
        f"pause {router}": cluster.paused(router),
        f"cut all links of {router}": cut(*links[router]),
        f"stall the disk of {node}": cluster.stalled_disk(node),
        f"kill {node}": killed(cluster, node),
        f"cut one link of {router}": cut(rng.choice(links[router])),
        f"stop {router}": stopped(cluster, router),
        f"kill {router}": killed(cluster, router),
        f"pause {node}": cluster.paused(node),
        "none": contextlib.nullcontext(),
    }


def settle(cluster, devices):
    """Waits until the devices are idle and their old connections have ended, and then compares the state."""
    def is_idle():
        assert not (errors := [device.error for device in devices if device.error]), errors
        return all(device.tasks.unfinished_tasks == 0 and device.is_online for device in devices)

    heal(cluster)
    eventually(is_idle, 2 * TIMEOUT)
    for device in devices:
        while device.abandoned:
            device.abandoned.pop().abort()  # the will of a connection that is still open must not count
    eventually(lambda: is_idle() and connection_count(cluster, "r1", "r2") == len(devices))
    with contextlib.suppress(AssertionError):
        eventually(lambda: not differences(cluster, devices), TIMEOUT / 2)
    assert not (found := differences(cluster, devices)), "\n".join(found)


def run_rounds(cluster, links, seed, rounds):
    """Injects one fault in each round. The first rounds have one kind each, in the order of faults_of()."""
    print(f"seed {seed}")
    rng = random.Random(seed)
    addresses = [cluster.address(router, "mqtt") for router in ("r1", "r2")]
    devices = [Device(number, addresses, random.Random(rng.random())) for number in range(DEVICES)]
    try:
        for device in devices:
            device.start()
        settle(cluster, devices)
        for number in range(rounds):
            faults = list(faults_of(cluster, links, rng).items())
            description, fault = faults[number] if number < len(faults) else rng.choice(faults)
            print(f"{time.monotonic() % 1000:.2f} round {number}: {description}")
            for device in devices:
                device.plan(rng, number)
            time.sleep(rng.uniform(0, 0.3))
            with fault:
                time.sleep(rng.choice([0.7, 1.8, 3.5]))
            settle(cluster, devices)
    except Exception:
        for device in devices:
            print(f"--- {device.name}, version {device.version}", *device.history[-25:], sep="\n")
        raise
    finally:
        for device in devices:
            device.is_stopped = True
