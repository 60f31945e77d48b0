"""The saved results of runs, their tables, and the verdict."""
import json
import re
from collections.abc import Collection, Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import median

REFERENCE = "rabbitmq"
NAMES = {"brokerd": "brokerd", "rabbitmq-mode": "RabbitMQ mode", REFERENCE: "RabbitMQ"}
MARGIN = 1.0  # seconds by which a median pause may exceed the reference's
DISTURBED = 3.0  # seconds of pause above which a flow has noticed an event; the slowest sends every 2 s
ENOUGH_SEEDS = 3  # with fewer, a pause depends too much on where a client happened to connect


@dataclass
class Outcome:
    """What one event did to one flow."""

    event: str
    flow: str
    resumed: bool  # without a restart of the application
    pause: float  # the longest, in seconds; until the site gave up, if the flow has not resumed
    duplicates: int
    safe: bool  # whether a loss is the broker's fault
    lost: int = 0


@dataclass
class Run:
    broker: str
    seed: int
    complete: bool = False
    outcomes: list[Outcome] = field(default_factory=list)
    mistakes: list[str] = field(default_factory=list)  # of brokerctl doctor

    def save(self, folder: Path) -> None:
        (folder / "results.json").write_text(json.dumps(asdict(self), indent=1))

    @staticmethod
    def load(folder: Path, broker: str, seed: int) -> "Run":
        file = folder / "results.json"
        if not file.exists():
            return Run(broker, seed)
        saved = json.loads(file.read_text())
        return Run(**saved | {"outcomes": [Outcome(**outcome) for outcome in saved["outcomes"]]})


def select(runs: list[Run], broker: str, event: str) -> list[Outcome]:
    return [o for run in runs if run.broker == broker for o in run.outcomes if o.event == event]


def brokers_of(runs: list[Run]) -> list[str]:
    return list(dict.fromkeys(run.broker for run in runs))


def events_of(runs: list[Run]) -> list[str]:
    return list(dict.fromkeys(o.event for run in runs for o in run.outcomes))


def details(runs: list[Run]) -> str:
    """Returns a line for each event and flow, with a column for each broker."""
    def cell(outcomes: list[Outcome]) -> str:
        pauses = " ".join(f"{o.pause:5.1f}" if o.resumed else "STUCK" for o in outcomes)
        return f"{pauses} {sum(o.lost for o in outcomes):4} {sum(o.duplicates for o in outcomes):3}"

    lines = ["The longest pause of each seed in seconds, then the lost and the duplicated jobs:"]
    for event in events_of(runs):
        columns = {broker: select(runs, broker, event) for broker in brokers_of(runs)}
        lines.append(f"\n{event:24}" + "".join(f"{broker:>30}" for broker in columns))
        for flow in dict.fromkeys(o.flow for column in columns.values() for o in column):
            cells = [cell([o for o in column if o.flow == flow]) for column in columns.values()]
            lines.append(f"  {flow:22}" + "".join(f"{text:>30}" for text in cells))
    return "\n".join(lines)


def tables(runs: list[Run], titles: dict[str, str]) -> str:
    """Returns the manual's two tables."""
    def pauses(outcomes: list[Outcome]) -> str:
        disturbed = [o for o in outcomes if o.pause > DISTURBED or not o.resumed]
        share = f"{len(disturbed) / len(outcomes):.0%}"
        resumed = [o for o in disturbed if o.resumed]
        if not resumed:
            return share
        slowest = max(median(o.pause for o in resumed if o.flow == flow) for flow in {o.flow for o in resumed})
        return f"{share}: {median(o.pause for o in resumed):.1f} / {slowest:.1f}"

    def harm(outcomes: list[Outcome]) -> str:
        return " / ".join(harm_counts(outcomes))

    brokers, played = brokers_of(runs), events_of(runs)
    texts = []
    for head, cell in (("disturbed flows: their median / slowest pause in seconds", pauses),
                       ("stuck flows / lost jobs / duplicates", harm)):
        rows = [[head, *(NAMES[broker] for broker in brokers)]]
        for event in (event for event in titles if event in played):
            columns = [select(runs, broker, event) for broker in brokers]
            rows.append([titles[event], *(cell(column) if column else "not run" for column in columns)])
        texts.append(markdown(rows))
    return "\n".join(texts)


def summary(runs: list[Run]) -> str:
    """Returns the totals, in which each outcome of any event and seed counts once."""
    rows = [["", "median pause, s", "pauses above 10 s", "stuck flows", "lost jobs", "duplicates"]]
    for broker in ("brokerd", REFERENCE):
        outcomes = [o for run in runs if run.broker == broker for o in run.outcomes]
        if not outcomes:
            continue
        long = sum(o.pause > 10 for o in outcomes) / len(outcomes)
        pause = median(o.pause for o in outcomes)
        rows.append([NAMES[broker], f"{pause:.1f}", f"{long:.0%}", *harm_counts(outcomes)])
    return markdown(rows)


def harm_counts(outcomes: list[Outcome]) -> list[str]:
    stuck = sum(not o.resumed for o in outcomes)
    lost = sum(o.lost for o in outcomes if o.safe)
    duplicates = sum(o.duplicates for o in outcomes)
    return [str(stuck), str(lost), str(duplicates)]


def markdown(rows: list[list[str]]) -> str:
    """Returns a table whose first row is its heading."""
    rule = ["---"] * len(rows[0])
    return "".join(f"| {' | '.join(row)} |\n" for row in [rows[0], rule, *rows[1:]])


def update(page: Path, text: str) -> None:
    page.write_text(re.sub(r"(?s)(?<=<!-- results -->\n).*?(?=<!-- end -->)", text, page.read_text()))


def failures(runs: list[Run], untimed: Collection[str] = ()) -> Iterator[str]:
    """Yields each way in which brokerd has done worse than it may. Pauses do not count in untimed events."""
    for run in runs:
        if not run.complete:
            yield f"{run.broker}, seed {run.seed}: the run is incomplete"
        for mistake in run.mistakes:
            yield f"{run.broker}, seed {run.seed}: {mistake}"
    compare_pauses = len({run.seed for run in runs}) >= ENOUGH_SEEDS
    for event in events_of(runs):
        theirs = select(runs, REFERENCE, event)
        # Any seed excuses a flow, because the balancer, not the seed, chooses a client's node.
        excused = {o.flow for o in theirs if not o.resumed}
        for broker in (broker for broker in brokers_of(runs) if broker != REFERENCE):
            ours = select(runs, broker, event)
            for outcome in ours:
                if not outcome.resumed and outcome.flow not in excused:
                    yield f"{broker}, {event}: {outcome.flow} has not resumed"
                if outcome.safe and outcome.lost:
                    yield f"{broker}, {event}: {outcome.flow} has lost {outcome.lost} jobs"
            if compare_pauses and event not in untimed and ours and theirs:
                excess = median(o.pause for o in ours) - median(o.pause for o in theirs)
                if excess > MARGIN:
                    yield f"{broker}, {event}: the median pause is {excess:.1f} s longer than RabbitMQ's"
