"""Network namespaces that stand for machines, and partitions between them."""

import subprocess


def _run(*command, script=None):
    subprocess.run(command, input=script, text=True, check=True)


class Network:
    """Gives each machine a namespace and a subnet. The caller's namespace routes between them.

    Requires private network and mount namespaces, whose end also cleans up. Partitions never affect the caller.
    """

    def __init__(self, machines):
        self.address = {machine: f"10.0.{number}.2" for number, machine in enumerate(machines)}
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
        pairs = {(sender, receiver) for sender in senders for receiver in receivers if sender != receiver}
        if both_ways:
            pairs |= {pair[::-1] for pair in pairs}
        elements = ", ".join(f"{self.address[sender]} . {self.address[receiver]}" for sender, receiver in pairs)
        _run("nft", f"add element ip faults cut {{ {elements} }}")

    def heal(self):
        _run("nft", "flush set ip faults cut")
