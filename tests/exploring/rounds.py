"""
What `nox -s explore` runs: sessions of noxfile.py, with new seeds, the newest dependencies, and for longer than in a release.
"""

import shlex
from dataclasses import dataclass, field, replace

from tests.support import misses
from tests.support.levels import ALL_BUT_SLOW

ALWAYS = {"SQLQUEUE_TEST_DEPENDENCIES": "newest", "SQLQUEUE_TEST_REUSE": "0"}


@dataclass(frozen=True)
class Round:
    session: str
    arguments: tuple[str, ...] = ()
    variables: dict[str, str] = field(default_factory=dict)
    counts_misses: bool = False
    """Not with fixed seeds, where the checks of best effort have to notice the planted faults."""

    def options(self):
        return ["-s", self.session, *(["--", *self.arguments] if self.arguments else [])]

    def environment(self, file_of_misses):
        return ALWAYS | self.variables | ({misses.VARIABLE: str(file_of_misses)} if self.counts_misses else {})

    def __str__(self):
        """The command that repeats it. There a miss is a failure, with its trace."""
        assignments = [f"{name}={value}" for name, value in (ALWAYS | self.variables).items()]
        return shlex.join([*assignments, "nox", *self.options()])


def in_parts(whole, count):
    """Rounds of a few minutes each, so that a short search gets to every kind."""
    return [replace(whole, variables=whole.variables | {"SQLQUEUE_TEST_PART": f"{part}/{count}"}) for part in range(1, count + 1)]


def variants_of(name, sessions):
    variants = [session for session in sessions if session.startswith(f"{name}(")]
    if not variants:
        raise LookupError(f"nox lists no variant of the session {name}")
    return variants


def simulation_rounds(sessions, random):
    """The tests draw their own seeds."""
    return in_parts(Round("simulations", ("-m", "explore"), counts_misses=True), 16)


def chaos_rounds(sessions, random):
    def new_seed():
        return str(random.randrange(2**31))

    rounds = [Round(session, ("--minutes", "10", "--seed", new_seed())) for session in variants_of("storm", sessions)]
    rounds += [Round(session, ("--lease", "60", "--seed", new_seed())) for session in variants_of("outages", sessions)]
    rounds += [Round(session, variables={"SQLQUEUE_CHAOS_JOBS": "1000000"}) for session in variants_of("memory", sessions)]
    for session in variants_of("chaos-cases", sessions):
        rounds += in_parts(Round(session, variables={"SQLQUEUE_CHAOS_SEED": new_seed()}), 3)
    return [replace(one, counts_misses=True) for one in rounds]


def case_rounds(sessions, random):
    """All cases, with the repetitions on further databases, and most of them also on the other versions of the databases."""
    every_case = ("-m", "not chaos")
    rounds = [*in_parts(Round("cases", every_case), 20), *in_parts(Round("bad-days", every_case), 4), *in_parts(Round("simulations"), 4)]
    for session in (*variants_of("versions", sessions), "newer-mariadb"):
        rounds += in_parts(Round(session, ALL_BUT_SLOW), 4)
    return rounds


KINDS = {"simulations": simulation_rounds, "chaos": chaos_rounds, "cases": case_rounds}


def endless_rounds(kind, sessions, random):
    """All rounds of a kind in random order, and then again with other seeds."""
    while True:
        rounds = KINDS[kind](sessions, random)
        yield from random.sample(rounds, len(rounds))
