"""Checks that the site notices what it is there to notice."""
import unittest
from dataclasses import replace

from doctor import Finding, mistake
from flow import Flow
from report import Outcome, Run, failures, summary, tables

GOOD = Outcome("restart", "pika/quorum", resumed=True, pause=2, duplicates=0, safe=True)


def verdict(ours: Outcome, theirs: Outcome = GOOD, seeds: int = 3) -> str:
    sides = (("brokerd", ours), ("rabbitmq", theirs))
    return "\n".join(failures([Run(broker, seed, True, [outcome]) for seed in range(seeds) for broker, outcome in sides]))


class Doctor(unittest.TestCase):
    def test_only_the_first_finding_counts(self) -> None:
        cause, symptom = Finding("critical", "nodes: down"), Finding("warning", "quorum_lag: behind")
        self.assertFalse(mistake([cause, symptom], "^nodes"))
        self.assertTrue(mistake([symptom, cause], "^nodes"))
        self.assertTrue(mistake([], "^nodes"))

    def test_a_healthy_site_has_no_warning(self) -> None:
        self.assertFalse(mistake([Finding("info", "single_copy")], ""))
        self.assertTrue(mistake([Finding("warning", "disk")], ""))


class Ledger(unittest.TestCase):
    def test_a_backlog_is_no_new_work(self) -> None:
        flow = Flow(safe=True)
        for job in range(5):
            flow.record("sent", job, 1)
            flow.record("done", job, 3)
        self.assertTrue(flow.resumed(since=0))
        self.assertFalse(flow.resumed(since=2))

    def test_counts(self) -> None:
        flow = Flow(safe=True)
        for line in (("done", 1, 1), ("sent", 1, 2), ("sent", 2, 3), ("done", 1, 5), ("done", 3, 9)):
            flow.record(*line)
        self.assertEqual((flow.missing(0, 10), flow.duplicates(0, 10), flow.pause(0, 10)), (1, 1, 8))
        self.assertEqual(flow.pause(0, 30), 21)
        flow.record("done", 2, 40)
        self.assertEqual(flow.missing(0, 10), 0)


class Summary(unittest.TestCase):
    def test_all_seeds_count(self) -> None:
        bad = replace(GOOD, resumed=False, pause=80, lost=3, duplicates=5)
        unpromised = replace(GOOD, safe=False, lost=7)
        runs = [Run("brokerd", 1, True, [GOOD, bad]), Run("brokerd", 2, True, [GOOD, unpromised])]
        self.assertEqual(summary(runs).splitlines()[2:], ["| brokerd | 2.0 | 25% | 1 | 3 | 5 |"])


class Tables(unittest.TestCase):
    def row(self, *outcomes: Outcome) -> str:
        return tables([Run("brokerd", 1, True, list(outcomes))], {"restart": "restart"}).splitlines()[2]

    def test_untouched_flows_do_not_hide_a_pause(self) -> None:
        slow = [replace(GOOD, flow=str(pause), pause=pause) for pause in (10, 12, 20)]
        stuck = replace(GOOD, flow="stuck", resumed=False, pause=135)
        self.assertEqual(self.row(*[GOOD] * 6, *slow, stuck), "| restart | 40%: 12.0 / 20.0 |")
        self.assertEqual(self.row(GOOD), "| restart | 0% |")


class Verdict(unittest.TestCase):
    def test_only_the_reference_excuses_a_stuck_flow(self) -> None:
        stuck = replace(GOOD, resumed=False)
        self.assertIn("has not resumed", verdict(stuck))
        self.assertEqual(verdict(stuck, stuck), "")

    def test_the_reference_excuses_no_loss(self) -> None:
        lost = replace(GOOD, lost=1)
        self.assertIn("has lost 1", verdict(lost, lost))
        self.assertEqual(verdict(replace(lost, safe=False)), "")

    def test_pauses(self) -> None:
        self.assertEqual(verdict(replace(GOOD, pause=3)), "")
        self.assertIn("1.5 s longer", verdict(replace(GOOD, pause=3.5)))
        self.assertEqual(verdict(replace(GOOD, pause=3.5), seeds=1), "")

    def test_an_incomplete_run_fails(self) -> None:
        self.assertTrue(list(failures([Run("rabbitmq", 1)])))
