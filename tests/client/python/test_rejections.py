"""Which wait reports a rejection, in the core."""

import pytest
import segue
from segue._core.rejections import MAX_UNSEEN, Confirmation, Publisher, Rejections, Wait


class Ledger(Rejections):
    def reject(self, publisher, text):
        message = Confirmation(b"", b"", publisher)
        message.error = segue.Error(601, text)
        self.add(message)
        return message

    def begin(self, caller, message=None):
        self.waits.add(wait := Wait(caller, message))
        return wait

    def end(self, wait, closing=False):
        """Returns the text of the rejection that the wait reports, or None."""
        error = self.report(wait, closing)
        self.waits.remove(wait)
        return error and error.text.split(": ")[1]

    def wait(self, caller, closing=False):
        return self.end(self.begin(caller), closing)


@pytest.fixture
def ledger():
    return Ledger()


@pytest.fixture
def publishers():
    return Publisher(), Publisher(), Publisher()


def test_a_publisher_is_told_once_even_if_another_has_seen_the_rejection(ledger, publishers):
    owner, other, _ = publishers
    ledger.reject(owner, "first")
    ledger.reject(owner, "second")
    assert [ledger.wait(caller) for caller in (other, other, owner, owner)] == ["first", None, "first", None]


def test_a_rejection_that_its_publisher_has_seen_fails_nobody_else(ledger, publishers):
    owner, other, _ = publishers
    ledger.reject(owner, "full")
    assert (ledger.wait(owner), ledger.wait(other, closing=True)) == ("full", None)


@pytest.mark.parametrize("for_one", [False, True])
def test_a_waiting_publisher_keeps_its_rejection_from_others_until_it_gives_up(ledger, publishers, for_one):
    owner, other, _ = publishers
    message = ledger.reject(owner, "full")
    wait = ledger.begin(owner, message if for_one else None)
    assert ledger.wait(other) is None
    ledger.waits.remove(wait)
    assert ledger.wait(other) == "full"


def test_closing_reports_a_rejection_although_its_publisher_waits(ledger, publishers):
    owner, other, _ = publishers
    ledger.reject(owner, "full")
    ledger.begin(owner)
    assert ledger.wait(other, closing=True) == "full"


def test_a_foreign_rejection_fails_all_waits_in_progress(ledger, publishers):
    owner, first, second = publishers
    waits = ledger.begin(first), ledger.begin(second)
    ledger.reject(owner, "full")
    assert [ledger.end(wait) for wait in waits] == ["full", "full"]
    assert ledger.wait(first) is None


@pytest.mark.parametrize("reported, left", [([0], "1"), ([1], "0"), ([0, 0], "1"), ([0, 1], None)])
@pytest.mark.parametrize("waiter", [0, 1], ids=["owner", "other"])
def test_reporting_one_message_hides_no_other(ledger, publishers, reported, left, waiter):
    messages = [ledger.reject(publishers[0], text) for text in "01"]
    for index in reported:
        ledger.report_one(messages[index], publishers[0])
    assert ledger.wait(publishers[waiter]) == left


def test_reporting_an_old_message_does_not_hide_a_new_one(ledger, publishers):
    owner, other, _ = publishers
    old = ledger.reject(owner, "old")
    assert ledger.wait(owner) == "old"
    ledger.reject(owner, "new")
    ledger.report_one(old, owner)
    assert (ledger.wait(other), ledger.wait(owner)) == ("new", "new")


def test_a_message_that_another_has_waited_for_still_fails_its_publisher(ledger, publishers):
    owner, other, _ = publishers
    ledger.report_one(ledger.reject(owner, "full"), other)
    assert (ledger.wait(other), ledger.wait(owner)) == (None, "full")


def test_the_rejection_of_an_rpc_request_fails_no_wait(ledger, publishers):
    ledger.reject(None, "no route")
    assert ledger.wait(publishers[0], closing=True) is None


def test_beyond_the_bound_a_wait_fails_rather_than_succeeds(ledger):
    owners = [Publisher() for _ in range(2 * MAX_UNSEEN)]
    for number, owner in enumerate(owners):
        ledger.reject(owner, str(number))
    assert len(ledger._unseen) == MAX_UNSEEN + 1
    assert [ledger.wait(owner) for owner in owners] == [str(number) for number in range(len(owners))]
    assert (ledger.wait(Publisher()), ledger.wait(Publisher())) == (str(MAX_UNSEEN), None)
    ledger.prune()
    assert not ledger._unseen
