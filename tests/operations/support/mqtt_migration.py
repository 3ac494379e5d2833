"""The checks of a migration of MQTT sessions, which run with a real RabbitMQ and with a stand-in."""

from mqtt_client import V3, V5

# By client id, the options of each kept session.
SESSIONS = {"old": {"version": V3}, "new": {"version": V5, "session_expiry": 3600}}
FILTERS = {"low/+": 0, "high/#": 1, "v/1.2/#": 1}
BACKLOG = 20


def check_moved_sessions(connect):
    """Expects that each of SESSIONS has subscribed to FILTERS, and has missed BACKLOG numbered messages of QoS 1 on
    each of low/a and high/a. `connect` takes the arguments of Client after the address."""
    publisher = connect("publisher")
    devices = [connect(name, clean_start=False, **options) for name, options in SESSIONS.items()]
    for device in devices:
        assert device.connack.session_present
        backlog = device.messages(2 * BACKLOG)
        for topic, qos in ("low/a", 0), ("high/a", 1):
            assert [(int(one.payload), one.qos) for one in backlog if one.topic == topic] == [
                (number, qos) for number in range(BACKLOG)]

    def received(*topics):
        for topic in topics:
            publisher.publish(topic, qos=1)
        first, second = ([(one.topic, one.qos) for one in device.drain()] for device in devices)
        assert first == second
        return first

    assert received("low/b", "high/b", "other", "v/1.2/x") == [("low/b", 0), ("high/b", 1), ("v/1.2/x", 1)]
    for device in devices:
        device.subscribe("low/+", qos=1)
        device.unsubscribe("high/#", "v/1.2/#")
    assert received("low/b", "high/b", "v/1.2/x") == [("low/b", 1)]
    for device in devices:
        device.disconnect()
