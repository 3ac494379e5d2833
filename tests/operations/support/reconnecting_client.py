"""Usage: reconnecting_client.py KIND PORT

Does the same as reconnecting_client.js, with Python's libraries.
"""

import sys
import time

kind, port = sys.argv[1], int(sys.argv[2])


def now():
    return str(round(1000 * time.time()))


def paho():
    from paho.mqtt import client as mqtt

    client = mqtt.Client(protocol=mqtt.MQTTv5)
    client.on_connect = lambda *_: client.subscribe(kind, qos=1)
    client.on_message = lambda _, __, message: print(message.payload.decode(), flush=True)
    client.connect("127.0.0.1", port)
    client.loop_start()
    while True:
        client.publish(kind, now(), qos=1)
        time.sleep(0.2)


def kombu():
    from kombu import Connection, Queue
    from kombu.mixins import ConsumerProducerMixin

    class Worker(ConsumerProducerMixin):
        connection = Connection(f"amqp://guest:guest@127.0.0.1:{port}//")

        def get_consumers(self, consumer, channel):
            return [consumer([Queue(kind)], callbacks=[self.on_message])]

        def on_message(self, body, message):
            print(body, flush=True)
            message.ack()

        def on_iteration(self):
            time.sleep(0.2)
            self.producer.publish(now(), routing_key=kind, retry=True)

    Worker().run()


{"paho": paho, "kombu": kombu}[kind]()
