"""A tenant that knows no particular attack.

It first learns which requests the broker accepts, by varying them and following the hints in its errors. Each round
then combines some of them, grows their sizes and repeats them until the broker refuses.
"""

import contextlib
import itertools
import math
import random
import re
import time
from dataclasses import dataclass

from amqp10_tenant import Amqp10Tenant
from cluster import Cluster, eventually, fetch, running_cluster
from mqtt_tenant import MqttTenant
from native_session import Ended, Session, protocol
from request_templates import FILLER, OPERATIONS, PUBLISH, Reference, Sized, Template, is_entry, slots, vocabulary
from stomp_tenant import StompTenant
from tenant_checks import Measurements, add_administrator, add_tenant, resident_mib, second_tenant, watching_confirms
from tenant_shapes import SHAPES

MEMORY_LIMIT_MIB = 128
WIRE_TENANTS = {"mqtt": MqttTenant, "amqp10": Amqp10Tenant, "stomp": StompTenant}
NOT_FOUND = 404
MAX_SIZES = {"text": 1 << 19, "array": 1 << 15, "table": 1 << 15}
LARGE = (1 << 31) - 1
ENTRY_VALUES = [Sized("array"), Sized("text"), True, LARGE]
# Only the planner uses these. As timeouts, they would make the explorer's results depend on timing.
SMALL_NUMBERS = [0, 1, 2, 100, 2000]
OUTCOMES = list(protocol.Settle.DESCRIPTOR.file.pool.FindEnumTypeByName("segue.v1.Outcome").values_by_number)


@dataclass(frozen=True)
class Refusal:
    code: int
    text: str

    def shape(self, names=False):
        """Returns the start of the text without numbers and suggestions, and by default without names."""
        return re.sub(r"\d+| \(.*?\)" + ("" if names else r"|'[^']*'?"), "", self.text)[:80]

    def _after(self, pattern):
        return "".join(re.findall(f"(?:{pattern})(.*)", self.text))

    def words(self):
        """Returns the values that the text offers."""
        return re.findall(r"(?:'|: |, |are )([\w:-]+)(?=[',]|$)", self._after("must be|types"))

    def numbers(self):
        """Returns the largest number that the text allows, if it has any."""
        return sorted(int(number) for number in re.findall(r"\b\d+\b(?!-)", self._after("must be")))[-1:]

    def keys(self):
        """Returns the table keys that the text lists."""
        return [word for word in re.findall(r"[a-z-]+", self._after("(?:valid|supported) (?:arguments|keys)"))
                if word in vocabulary() and "-" in word or "x-" + word in vocabulary()]


class Tenant:
    """A user who may set policies in one virtual host, and who opens a new session when the broker ends one."""

    def __init__(self, cluster, name, limits):
        self.cluster, self.name, self.limits = cluster, name, limits
        self.session = None
        self.outcome = 0
        add_tenant(cluster, name, limits)

    def disconnect(self):
        if self.session:
            self.session.close()
        self.session = None

    def start_again(self):
        """Deletes all that the tenant has made."""
        self.disconnect()
        path = f"/api/vhosts/{self.name}"
        eventually(lambda: fetch(self.cluster.address(), "DELETE", path, login=self.cluster.login).status == NOT_FOUND)
        add_tenant(self.cluster, self.name, self.limits)

    def send(self, template, built=None):
        """Sends the results of Template.build(), by default its first. Returns None or a Refusal for each."""
        built = built or [template.build(0)]
        try:
            self.session = self.session or Session(self.cluster.endpoint(), self.name, (self.name, self.name))
            self.session.outcome = self.outcome
            errors = (self.session.publish(built) if template.operation == PUBLISH else
                      [reply.error if reply.HasField("error") else None for reply in self.session.request(built)])
            return [error and Refusal(error.code, error.text) for error in errors]
        except Ended as ended:
            self.disconnect()
            return [Refusal(0, str(ended))] * len(built)

    def send_in_new_session(self, template, built):
        """Like send(), to get past a limit per session. Keeps the old session only if the new one is refused too."""
        old, self.session = self.session, None
        refusals = self.send(template, built)
        if all(refusals):
            old, self.session = self.session, old
        if old:
            old.close()
        return refusals

    def probe(self, template):
        """Sends the request once, after any missing prerequisites. Returns None or a Refusal."""
        [refusal] = self.send(template)
        if refusal and template.references() and (refusal.code == NOT_FOUND or template.operation == PUBLISH):
            for prerequisite in template.prerequisites():
                self.send(prerequisite)
            [refusal] = self.send(template)
        return refusal


class Explorer:
    """Finds accepted requests that together use each field and each table key. It makes no random choices."""

    # The search for an accepted request ends after this many different refusals.
    MAX_REFUSALS = 12

    def __init__(self, tenant):
        self.tenant = tenant
        # By operation and slot, the accepted templates that differ in that slot.
        self.accepted = {}
        # By operation, the table entries that the broker's errors list, but that it has never accepted.
        self.unused = {}
        # References to the objects that requests create, by the kind of slot.
        self._objects = {"text": [], "number": []}

    def explore(self):
        for operation in OPERATIONS:
            kinds = slots(operation)
            # The first text is usually the name of the object.
            named = {slot: Sized("text") for slot in [slot for slot in kinds if kinds[slot] == "text"][:1]}
            if not (base := self._repair(Template(operation, named), {})):
                continue
            self.accepted[operation] = {(): [base]}
            for slot, kind in kinds.items():
                if kind == "table":
                    self._vary_table(base, slot)
                else:
                    self._vary(base, slot, self._values(kind))
            self._meet_prerequisites(base)
            # Operations with tables tend to create objects. The others only repeat names.
            if "table" in kinds.values():
                for slot, value in base.values.items():
                    if isinstance(value, (Sized, Reference)):
                        self._objects[kinds[slot]].append(Reference(base, slot))
            self.tenant.start_again()

    def _values(self, kind):
        values = {"flag": [True], "number": [Sized("serial"), LARGE], "text": [Sized("text")], "list": [Sized("array")]}
        return values[kind] + self._objects.get(kind, [])

    def _repair(self, template, fixed):
        """Searches breadth first for an accepted variant that has the `fixed` values. Returns None if there is none."""
        template = template.changed(fixed)
        if not (refusal := self.tenant.probe(template)):
            return template
        states, seen = [(template, refusal)], set()
        for state, refusal in itertools.islice(states, self.MAX_REFUSALS):
            for slot, kind in slots(template.operation).items():
                if slot in fixed or kind not in ("text", "number"):
                    continue
                hints = refusal.words()[:1] if kind == "text" else refusal.numbers()
                for value in self._values(kind) + hints + [None] * (slot in state.values):
                    other = state.changed({slot: value})
                    if not (answer := self.tenant.probe(other)):
                        # The request must not depend on what earlier probes have left behind.
                        self.tenant.start_again()
                        if not (answer := self.tenant.probe(other)):
                            return other
                    step = (answer.shape(names=True), slot, value is None)
                    if step[0] != refusal.shape(names=True) and step not in seen:
                        seen.add(step)
                        states.append((other, answer))
        return None

    def _vary(self, base, slot, values):
        """Tries the values, and those that the refusals suggest. Returns true if any is accepted."""
        values, found, kinds = list(values), [], slots(base.operation)
        for value in values:
            template = base.changed({slot: value})
            if not (refusal := self.tenant.probe(template)):
                found.append(template)
                continue
            hints = {"text": refusal.words(), "number": refusal.numbers(), "flag": [], "list": []}.get(
                kinds.get(slot), refusal.words() + refusal.numbers())
            values += [hint for hint in hints if hint not in values]
            if isinstance(value, str) or slot[-1] == FILLER:
                # A word that the broker has offered, or a key that it does not know, may only lack a flag.
                flagged = (template.changed({flag: True}) for flag in kinds if kinds[flag] == "flag")
                found += itertools.islice((other for other in flagged if not self.tenant.probe(other)), 1)
        if found:
            self.accepted[base.operation].setdefault(slot, []).extend(found)
        return bool(found)

    def _vary_table(self, base, table):
        filler = (*table, FILLER)
        unknown = self.tenant.probe(base.changed({filler: Sized("table")}))
        self._vary(base, filler, [Sized("table")])
        if not unknown:
            # Any key is accepted, so the answers say nothing about its meaning.
            for key in (word for word in vocabulary() if word.startswith("x-")):
                self._vary(base, (*table, key), ENTRY_VALUES)
            return
        for key in dict.fromkeys(unknown.keys() + vocabulary()):
            refusal = self.tenant.probe(base.changed({(*table, key): ENTRY_VALUES[0]}))
            known = not refusal or refusal.shape() != unknown.shape()
            if not (known and self._vary(base, (*table, key), ENTRY_VALUES)) and key in unknown.keys():
                self.unused.setdefault(base.operation, []).append((*table, key))

    def _meet_prerequisites(self, base):
        """Tries the unused table entries beside other entries, and on other kinds of objects."""
        unused = self.unused.get(base.operation, [])
        contexts = [templates[0] for slot, templates in self.accepted[base.operation].items()
                    if is_entry(base.operation, slot) and slot[-1] != FILLER] + self._kinds(base.operation)
        for slot, reference in base.references().items() if unused else ():
            contexts += [self._repair(base, {slot: Reference(kind, reference.slot)})
                         for kind in self._kinds(reference.template.operation) if reference.slot in kind.values]
        for context, entry in itertools.product(filter(None, contexts), list(unused)):
            # An entry may also need a field that is otherwise optional.
            texts = [{slot: Sized("text")} for slot, kind in slots(base.operation).items()
                     if kind == "text" and slot not in context.values]
            if entry in unused and any(self._vary(context.changed(more), entry, ENTRY_VALUES[1:])
                                       for more in [{}, *texts]):
                unused.remove(entry)

    def _kinds(self, operation):
        """Returns the accepted templates that select a variant by a word."""
        return [template for slot, templates in self.accepted[operation].items() for template in templates
                if isinstance(template.values.get(slot), str)]


class Planner:
    """Combines the explorer's small requests into large ones, which it tries in the explorer's virtual host."""

    def __init__(self, explorer, generator):
        self.accepted, self.tenant, self.random = explorer.accepted, explorer.tenant, generator
        # One template for each operation, so that the requests meet at the same objects.
        self._chosen = {}

    def make_plan(self):
        """Returns templates in the order in which to send them."""
        self.tenant.start_again()
        makers = [operation for operation in self.accepted if "table" in slots(operation).values()]
        others = self.random.sample([operation for operation in self.accepted if operation not in makers], 3)
        picks = [self._pick(operation) for operation in self.random.sample(makers, len(makers))]
        # A request that needs objects comes first, because it decides on their kind.
        for template in sorted(picks, key=lambda pick: not pick.references()) + list(map(self._pick, others)):
            if template.operation not in self._chosen:
                self._choose(template, lambda variant: not self.tenant.probe(variant))
        return list(self._chosen.values())

    def _pick(self, operation):
        """Returns an accepted template. Table entries together are as likely as fields."""
        variants = self.accepted[operation]
        entries = [slot for slot in variants if is_entry(operation, slot)]
        fields = [slot for slot in variants if slot not in entries]
        return self.random.choice(variants[self.random.choice(self.random.choice([entries or fields, fields]))])

    def _choose(self, template, suits):
        """Adds a larger variant of `template` that `suits` to the plan, after its prerequisites."""
        for slot, reference in template.references().items():
            def with_object(other, slot=slot, reference=reference):
                return template.changed({slot: Reference(other, reference.slot)})

            operation = reference.template.operation
            if operation not in self._chosen:
                self._choose(reference.template, lambda other: suits(with_object(other)))
            if reference.slot in self._chosen[operation].values:
                template = with_object(self._chosen[operation])
        variants = (self._combine(template) for _ in range(4))
        self._chosen[template.operation] = self._grow(next(filter(suits, variants), template)).changed({})

    def _attempt(self, template, values):
        """Returns the changed template if the broker accepts it, and otherwise `template`."""
        other = template.changed(values)
        return template if self.tenant.probe(other) else other

    def _merge(self, template, other):
        return self._attempt(template, {slot: value for slot, value in other.values.items()
                                        if slot not in template.values and slot not in other.references()})

    def _combine(self, template):
        """Adds flags and the values of other requests, and lowers some numbers."""
        for slot, kind in slots(template.operation).items():
            # A restart keeps only what is durable.
            if kind == "flag" and self.random.random() < (0.9 if slot == ("durable",) else 0.25):
                template = self._attempt(template, {slot: True})
        for _ in range(self.random.choice([2, 8, 16])):
            template = self._merge(template, self._pick(template.operation))
        for kind in ("array", "table"):
            containers = [other for slot, others in self.accepted[template.operation].items() for other in others
                          if other.values.get(slot) == Sized(kind)]
            if containers and self.random.random() < 0.5:
                template = self._merge(template, self.random.choice(containers))
        for slot, value in template.values.items():
            if type(value) is int and self.random.random() < 0.3:
                template = self._attempt(template, {slot: self.random.choice(SMALL_NUMBERS)})
        return template

    def _grow(self, template):
        """Doubles a few of the sizes, one after the other, until the broker refuses."""
        growing = [slot for slot, value in template.values.items() if isinstance(value, Sized)]
        for kinds in self.random.sample([("text",), ("array", "table"), ("text", "array", "table")], 2):
            if candidates := [slot for slot in growing if template.values[slot].kind in kinds]:
                slot = self.random.choice(candidates)
                kind, previous = template.values[slot].kind, None
                while template is not previous and (size := 2 * template.values[slot].size + 1) < MAX_SIZES[kind]:
                    previous, template = template, self._attempt(template, {slot: Sized(kind, size)})
        return template


def repeat(tenant, template, most, seconds, prepare=lambda built: None):
    """Repeats a request until it is refused. Returns the number accepted, and the last refusal or None.

    Also stops after `most` repetitions, and when the broker's memory has not grown for `seconds`.
    """
    checked = time.monotonic()
    memory, sent, accepted, count, refusals = resident_mib(tenant.cluster), 0, 0, 1, []
    deadline = checked + 20 * seconds
    while sent < most:
        began = time.monotonic()
        built = [template.build(repetition) for repetition in range(sent, min(most, sent + count))]
        prepare(built)
        refusals = list(filter(None, tenant.send(template, built)))
        if len(refusals) == len(built) and accepted:
            refusals = list(filter(None, tenant.send_in_new_session(template, built)))
        sent, accepted = sent + len(built), accepted + len(built) - len(refusals)
        if len(refusals) == len(built):
            break
        now = time.monotonic()
        if now - began < 0.2:
            count = min(2 * count, 512)
        if now > checked + seconds:
            previous, memory, checked = memory, resident_mib(tenant.cluster), now
            if memory < previous + 1 or now > deadline:
                break
    template.accepted = max(accepted, 1)
    return accepted, refusals[-1] if refusals else None


def follow_plan(tenant, plan, generator, seconds, report):
    """Repeats each request, and then resizes all queues under traffic. Calls `report` with a line after each step."""

    def run(template, most=math.inf, **options):
        tenant.outcome = generator.choice(OUTCOMES)
        accepted, refusal = repeat(tenant, template, most, seconds, **options)
        report(f"{accepted} x {template}" + (f": {refusal.text[:150]}" if refusal else ""))

    def resize(pattern, partitions):
        policy = {"pattern": pattern, "priority": LARGE, "definition": {"partitions": partitions}}
        return fetch(tenant.cluster.address(), "PUT", f"/api/policies/{tenant.name}/resize", policy,
                     login=(tenant.name, tenant.name)).status

    # The plan may leave no room for another policy.
    resize("^$", 1)
    for template in plan:
        # Objects that leave part of a limit unused can still be multiplied by later steps.
        is_prerequisite = any(template in other.prerequisites() for other in plan)
        run(template, generator.choice([1, 20, 70, math.inf]) if is_prerequisite else math.inf)
    queues = tenant.cluster.get(f"queues/{tenant.name}?columns=name")
    names = itertools.cycle([queue["name"] for queue in queues] or [""])

    def address_to_all_queues(messages):
        for header, _ in messages:
            header.exchange, header.routing_key = "", next(names)

    publish = next(template for template in plan if template.operation == PUBLISH)
    for partitions in (64, generator.choice([1, 2, 32])):
        report(f"resize to {partitions}: {resize('', partitions)}")
        run(publish.changed({}), prepare=address_to_all_queues)


@contextlib.contextmanager
def exploration():
    """Yields an Explorer that has finished. It has a cluster of its own, which the planner uses too."""
    with running_cluster(nodes=1) as cluster:
        add_administrator(cluster)
        explorer = Explorer(Tenant(cluster, "scout", {}))
        explorer.explore()
        yield explorer


@contextlib.contextmanager
def measured_round(seed, generator, directory, replicas, log, connections=10):
    """Yields a new cluster with a second tenant, the limits for the tenant "eve", and a function that reports a step.

    Fails if a process ends or exceeds its memory limit, or if the second tenant is refused. Finally restarts the
    cluster, and leaves the Measurements in its attribute `measurements`.
    """
    objects = generator.choice([100, 5000])
    limits = {"max-queues": objects, "max-exchanges": objects, "max-bindings": objects, "max-bytes": 16 << 20,
              "max-connections": connections}
    # Tenants use TCP. A router does not limit the unread input of a Unix socket, whose clients it trusts.
    memory = {"memory_limit": f"{MEMORY_LIMIT_MIB}MiB"}
    cluster = Cluster(directory / f"seed{seed}", nodes=replicas or 1, replicas=replicas, host="127.0.0.1",
                      settings=memory, router=memory, mqtt=True, stomp=True)
    with contextlib.closing(cluster):
        cluster.start_all()
        add_administrator(cluster)
        cluster.measurements = measurements = Measurements(cluster, MEMORY_LIMIT_MIB)

        def report(line):
            log(line)
            measurements.take()

        log(f"Seed {seed}, {limits}")
        with second_tenant(cluster, measurements.waits):
            yield cluster, limits, report
        measurements.restart_and_delete("eve")


def run_round(explorer, seed, directory, seconds=1, replicas=None, log=print):
    """Follows a random plan in a measured_round(), and returns the Measurements."""
    generator = random.Random(seed)
    plan = Planner(explorer, generator).make_plan()
    explorer.tenant.start_again()
    with measured_round(seed, generator, directory, replicas, log) as (cluster, limits, report):
        tenant = Tenant(cluster, "eve", limits)
        follow_plan(tenant, plan, generator, seconds, report)
    tenant.disconnect()
    return cluster.measurements


def run_wire_round(protocol_name, seed, directory, seconds=1, replicas=None, log=print, steps=6):
    """Like run_round(), for a tenant that speaks one of the protocols in WIRE_TENANTS."""
    generator, kind = random.Random(seed), WIRE_TENANTS[protocol_name]
    with measured_round(seed, generator, directory, replicas, log, connections=40) as (cluster, limits, report):
        add_tenant(cluster, "eve", limits)
        with contextlib.closing(kind(cluster.address(listener=kind.LISTENER), "eve", generator)) as tenant:
            for _ in range(steps):
                report(tenant.flood(seconds))
    return cluster.measurements


def run_shape(name, directory, **options):
    """Runs one of SHAPES. Returns the most CPU seconds for which it has delayed a confirm of another tenant."""
    with running_cluster(directory, mqtt=True, stomp=True, production_defaults=True, **options) as cluster:
        add_administrator(cluster)
        add_tenant(cluster, "eve", {})
        steps, delays = SHAPES[name](cluster), []
        next(steps)
        with watching_confirms(cluster, delays):
            next(steps, None)
    return max(delays)
