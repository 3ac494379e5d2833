"""Network namespaces that stand for machines, and partitions and delays between them."""

import collections
import fcntl
import os
import select
import struct
import subprocess
import threading
import time
from pathlib import Path

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
DELAY_TABLE = 100


def _run(*command, script=None):
    subprocess.run(command, input=script, text=True, check=True)


def _pairs(senders, receivers, both_ways):
    pairs = {(sender, receiver) for sender in senders for receiver in receivers if sender != receiver}
    return pairs | {pair[::-1] for pair in pairs} if both_ways else pairs


class DelayLine:
    """A TUN device that returns each packet after `seconds`. Unlike netem, it needs no optional kernel module."""

    def __init__(self):
        self.seconds = 0
        self._device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self._device, TUNSETIFF, struct.pack("16sH22x", b"delay", IFF_TUN | IFF_NO_PI))
        for device in ("all", "delay"):
            Path(f"/proc/sys/net/ipv4/conf/{device}/rp_filter").write_text("0")
        _run("ip", "-batch", "-", script=f"""link set delay up txqueuelen 10000
            route add default dev delay table {DELAY_TABLE}\n""")
        threading.Thread(target=self._forward, daemon=True).start()

    def _forward(self):
        packets = collections.deque()
        while True:
            wait = max(packets[0][0] - time.monotonic(), 0) if packets else None
            if select.select([self._device], [], [], wait)[0]:
                packets.append((time.monotonic() + self.seconds, os.read(self._device, 1 << 16)))
            while packets and packets[0][0] <= time.monotonic():
                os.write(self._device, packets.popleft()[1])


class Network:
    """Gives each machine a namespace and a subnet. The caller's namespace routes between them.

    Requires private network and mount namespaces, whose end also cleans up. Partitions never affect the caller.
    """

    def __init__(self, machines):
        self.address = {machine: f"10.0.{number}.2" for number, machine in enumerate(machines)}
        self._delay_line, self._delay_rules = None, []
        _run("mount", "-t", "tmpfs", "run", "/run")  # for `ip netns`
        _run("ip", "link", "set", "lo", "up")
        with open("/proc/sys/net/ipv4/ip_forward", "w") as forward:
            forward.write("1")
        for number, machine in enumerate(machines):
            gateway = f"10.0.{number}.1"
            _run("ip", "-batch", "-", script=f"""netns add {machine}
                link add name to-{machine} type veth peer name eth0 netns {machine}
                address add {gateway}/24 dev to-{machine}
                link set to-{machine} up\n""")
            _run(*self.enter(machine), "ip", "-batch", "-", script=f"""link set lo up
                address add {self.address[machine]}/24 dev eth0
                link set eth0 up
                route add default via {gateway}\n""")
        _run("nft", "-f", "-", script="""table ip faults {
                set cut { type ipv4_addr . ipv4_addr; }
                chain forward { type filter hook forward priority 0; ip saddr . ip daddr @cut drop; }
            }\n""")

    def enter(self, machine):
        """Returns the prefix of a command that runs on `machine`."""
        return ["nsenter", f"--net=/run/netns/{machine}"]

    def cut(self, senders, receivers, both_ways=True):
        """Silently drops the packets from `senders` to `receivers`."""
        pairs = _pairs(senders, receivers, both_ways)
        elements = ", ".join(f"{self.address[sender]} . {self.address[receiver]}" for sender, receiver in pairs)
        _run("nft", f"add element ip faults cut {{ {elements} }}")

    def delay(self, senders, receivers, seconds, both_ways=True):
        """Delays the packets from `senders` to `receivers`. All delayed paths share the latest delay."""
        self._delay_line = self._delay_line or DelayLine()
        self._delay_line.seconds = seconds
        for sender, receiver in _pairs(senders, receivers, both_ways):
            self._delay_rules.append(f"iif to-{sender} to {self.address[receiver]} lookup {DELAY_TABLE}".split())
            _run("ip", "rule", "add", *self._delay_rules[-1])

    def heal(self):
        while self._delay_rules:
            _run("ip", "rule", "delete", *self._delay_rules.pop())
        _run("nft", "flush set ip faults cut")
