"""
R2: costs and debts. Nothing starts while there is a debt.
"""

import asyncio

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, OptionError, Queue
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock
from tests.features.waiting.deploys import HOUR, labels
from tests.support.internals import tables_of
from tests.support.steps import send, start, start_async, statuses
from tests.support.workers import PATIENCE, Gate, eventually, work_off_in_threads, working


def cost_in_label(context):
    return int(context.arguments["label"].partition(":")[2])


def hourly_tokens(**options):
    """One permit an hour, and ten saved up."""
    return RateLimited(1, per=HOUR, **{"key": "tokens", "burst": 10, **options})


@pytest.fixture
def shop(queue, database):
    with Queue(database.url, backoff=Fixed(0)) as shop:
        yield shop


def permits_missing(queue, observer, key="rate:/tokens"):
    keys = tables_of(queue).keys.c
    with observer.connect() as connection:
        next_free = connection.scalar(sa.select(keys.expires_at).where(keys.key == key))
    return round((next_free - queue._parts.database.now()).total_seconds() / HOUR)


class TestCost:
    def test_a_start_takes_its_cost(self, fleet):
        fleet.deploy(hourly_tokens(cost=cost_in_label))
        fleet.push("a:6", "b:4", "c:3", "d:1")
        assert [fleet.work(), fleet.wait(2 * HOUR), fleet.wait(), fleet.wait()] == [["a:6", "b:4"], [], ["c:3"], ["d:1"]]

    @pytest.mark.any_database
    def test_a_fixed_cost_is_whole(self):
        with pytest.raises(OptionError, match="cost must be a whole number"):
            hourly_tokens(cost=0.002)

    def test_a_job_above_the_burst_starts_at_a_full_bucket_and_leaves_a_debt(self, fleet):
        fleet.deploy(hourly_tokens(cost=cost_in_label))
        fleet.push("a:1", "huge:25")
        assert [fleet.work(), fleet.wait()] == [["a:1"], ["huge:25"]]
        [last] = fleet.push("free:0")
        assert fleet.work() == []
        assert "with a debt of 14" in fleet.queue.lookup(last).why_waiting[-1]
        assert [fleet.wait(14 * HOUR), fleet.wait()] == [[], ["free:0"]]

    def test_cheap_jobs_do_not_starve_a_costly_one(self, fleet):
        fleet.deploy(hourly_tokens(cost=cost_in_label))
        fleet.push("first:10", "costly:8")
        assert fleet.work() == ["first:10"]
        for hour in range(7):
            fleet.wait()
            fleet.push(f"cheap{hour}:1")
            assert fleet.work() == []
        assert fleet.started == ["first:10"]
        assert [fleet.wait(), fleet.wait()] == [["costly:8"], ["cheap0:1"]]

    def test_a_costly_job_that_is_cancelled_holds_up_nobody(self, fleet):
        fleet.deploy(hourly_tokens(cost=cost_in_label))
        _, costly, _ = fleet.push("first:10", "costly:8", "cheap:1")
        assert fleet.work() + fleet.wait() + fleet.repair() == ["first:10"]
        fleet.queue.cancel(costly)
        assert fleet.repair() == ["cheap:1"]

    def test_the_cheap_jobs_of_other_tenants_do_not_starve_it_either(self, fleet):
        fleet.deploy(hourly_tokens(cost=cost_in_label))
        fleet.push("first:10")
        fleet.work()
        fleet.push(*(f"{label}:1" for label in labels("a", 20)), fair_by="a")
        fleet.push("b:5", fair_by="b")
        fleet.work()
        for _ in range(7):
            fleet.wait()
        assert fleet.started == ["first:10", "a0:1", "b:5", "a1:1"]

    def test_a_more_urgent_cheap_job_goes_first(self, fleet):
        fleet.deploy(hourly_tokens(cost=cost_in_label))
        fleet.push("first:10", "costly:8")
        fleet.work()
        fleet.push("urgent:1", priority=5)
        fleet.work()
        assert fleet.wait() + fleet.repair() == ["urgent:1"]

    def test_only_the_jobs_whose_permits_are_there_are_woken(self, fleet):
        worker = fleet.deploy(RateLimited(1000, per=HOUR, burst=1000, cost=250))
        fleet.push(*labels("a", 40))
        assert [len(fleet.work()), len(fleet.wait(HOUR / 2)), len(fleet.wait())] == [4, 2, 4]
        assert worker.counts["released"] == 36

    @pytest.mark.any_database
    @pytest.mark.parametrize("cost", [-1, True, "5", None, float("nan"), 10**10, int])
    def test_a_wrong_cost_is_refused(self, cost):
        with pytest.raises(OptionError, match="cost must be"):
            hourly_tokens(cost=cost)


class TestSpend:
    def test_later_jobs_pay_off_the_debt(self, shop):
        tokens = hourly_tokens()
        start(shop, lambda context: context.spend(tokens, 11.2), middleware=[tokens])
        start(shop, print, name="later", middleware=[tokens])
        assert statuses(shop.drain()) == ["done", "released"]
        Clock(shop).advance(hours=3)
        assert not shop.drain()
        Clock(shop).advance(hours=1)
        shop.drain().assert_all_done()

    @pytest.mark.parametrize("is_async", [False, True])
    def test_it_is_not_rolled_back_with_its_step(self, shop, observer, is_async):
        tokens = hourly_tokens()

        def ask(context: JobContext, session: Session) -> None:
            context.spend(tokens, 30)
            raise ConnectionError

        async def ask_async(context: JobContext, session: AsyncSession) -> None:
            ask(context, session)

        if is_async:
            start_async(shop, lambda context: context.step_async("ask", ask_async), max_attempts=2)
        else:
            start(shop, lambda context: context.step("ask", ask), max_attempts=2)
        work_off_in_threads(shop)
        assert permits_missing(shop, observer) == 60

    @pytest.mark.parametrize("kind", ["plain", "session", "async", "async session"])
    def test_it_is_booked_before_the_handler_goes_on_after_its_step(self, shop, observer, kind):
        """`drain()` has no thread that books. A replay skips the step, so a crash here would forgive the debt."""
        tokens = hourly_tokens()
        booked = []

        def ask(context: JobContext) -> None:
            context.spend(tokens, 30)

        def ask_in_session(context: JobContext, session: Session) -> None:
            ask(context)

        async def ask_async(context: JobContext) -> None:
            ask(context)

        async def ask_in_async_session(context: JobContext, session: AsyncSession) -> None:
            ask(context)

        def flow(context):
            context.step("ask", ask if kind == "plain" else ask_in_session)
            booked.append(permits_missing(shop, observer))

        async def async_flow(context):
            await context.step_async("ask", ask_async if kind == "async" else ask_in_async_session)
            booked.append(permits_missing(shop, observer))

        start_async(shop, async_flow) if "async" in kind else start(shop, flow)
        shop.drain().assert_all_done()
        assert booked == [30]

    def test_it_is_booked_while_the_job_runs_and_does_not_wait_for_that(self, shop, observer):
        tokens = hourly_tokens()
        keys = tables_of(shop).keys
        start(shop, print, name="first", middleware=[tokens])
        shop.drain()
        before, after = Gate(), Gate()
        start(shop, lambda context: (before.pass_through(), context.spend(tokens, 30), after.pass_through()))
        with working(shop):
            before.await_arrivals()
            with observer.execution_options(isolation_level="SERIALIZABLE").begin() as connection:
                connection.execute(keys.update().where(keys.c.key == "rate:/tokens").values(count=0))
                before.open()
                after.await_arrivals()
            eventually(lambda: permits_missing(shop, observer) == 31)
            after.open()

    def test_a_negative_number_gives_back_no_more_than_fills_the_bucket(self, shop, observer):
        tokens = hourly_tokens(cost=8)
        start(shop, lambda context: context.spend(tokens, 3 - 8), middleware=[tokens])
        shop.drain()
        assert permits_missing(shop, observer) == 3
        start(shop, lambda context: context.spend(tokens, -1000), name="generous")
        for name in "ab":
            start(shop, print, name=name, middleware=[tokens])
        assert statuses(shop.drain()) == ["done", "done", "released"]

    def test_a_huge_debt_does_not_overflow(self, shop):
        monthly = RateLimited(1, per=30 * 86_400)
        start(shop, lambda context: [context.spend(monthly, 10**9) for _ in range(200)] and context.acquire("more", monthly))
        assert statuses(shop.drain()) == ["released"]

    def test_a_stock_of_permits_ends_with_it(self, shop):
        tokens = RateLimited(100_000, per=HOUR, burst=100_000, key="tokens")
        started = []

        @shop.job(name="ask", middleware=[tokens])
        def ask(context: JobContext):
            started.append(context.id)
            if len(started) == 200:
                context.spend(tokens, 10**6)

        with shop.begin() as session:
            shop.push_many(session, [ask.bind()] * 400)
        work_off_in_threads(shop, concurrency=1)
        assert len(started) == 200


class TestAcquire:
    @pytest.mark.parametrize("is_async", [False, True])
    def test_it_waits_without_a_slot_or_an_attempt_and_takes_nothing_at_a_replay(self, shop, observer, is_async):
        tokens = hourly_tokens()
        asked = []

        def ask(context: JobContext) -> None:
            asked.append(context.attempt)
            context.spend(tokens, 6)

        def flow(context):
            for turn in range(4):
                context.acquire(f"budget {turn}", tokens)
                context.step(f"ask {turn}", ask)

        async def flow_async(context):
            for turn in range(4):
                await context.acquire_async(f"budget {turn}", tokens, cost=1)
                await context.step_async(f"ask {turn}", ask)

        id = start_async(shop, flow_async, max_attempts=1) if is_async else start(shop, flow, max_attempts=1)
        assert (statuses(shop.drain()), len(asked)) == (["released"], 2)
        job = shop.lookup(id)
        assert (job.state, job.attempts, job.steps[-1].kind) == ("blocked", 0, "permit")
        assert "its rate limit is reached: one permit every 3,600 s for the key tokens, with a debt of 3" in job.why_waiting[-1]
        for hours, count in ((4, 2), (1, 3), (6, 3), (1, 4)):
            Clock(shop).advance(hours=hours)
            shop.drain()
            assert len(asked) == count
        assert (shop.get(id), asked, permits_missing(shop, observer)) == (None, [1] * 4, 16)

    @pytest.mark.parametrize("beside_a_signal", [False, True])
    def test_a_job_that_waits_in_it_does_not_pay_for_its_start_again(self, shop, beside_a_signal):
        """Its start would take the only permit, again and again."""
        rate = hourly_tokens(burst=1)

        async def flow(context):
            others = [context.wait_for_async("go")] if beside_a_signal else []
            await asyncio.gather(context.acquire_async("call", rate), *others)

        id = start_async(shop, flow, middleware=[rate])
        shop.drain()
        send(shop, "go")
        shop.drain()
        assert shop.get(id) is not None
        Clock(shop).advance(hours=1)
        shop.drain().assert_all_done()

    def test_waiting_jobs_and_new_ones_share_one_line(self, shop):
        tokens = hourly_tokens()
        order = []
        start(shop, lambda context: context.spend(tokens, 10), name="spender")
        start(shop, lambda context: (context.acquire("budget", tokens, cost=4), order.append("agent")), name="agent")
        start(shop, lambda context: order.append("new"), name="new", middleware=[tokens])
        for _ in range(6):
            shop.drain()
            Clock(shop).advance(hours=1)
        assert order == ["agent", "new"]

    def test_real_workers_wake_it(self, shop):
        rate = RateLimited(4, per=1, key="fast")
        id = start(shop, lambda context: [context.acquire(str(turn), rate) for turn in range(4)] and None, keep=60)
        with working(shop):
            shop.result(id, wait=PATIENCE)
        first, *_, last = shop.lookup(id).steps
        assert (last.ended_at - first.ended_at).total_seconds() > 0.5

    def test_a_deadline_before_its_permits_fails_the_job(self, shop):
        tokens = hourly_tokens()
        id = start(shop, lambda context: (context.spend(tokens, 20), context.acquire("more", tokens)), push={"deadline": 60})
        shop.drain()
        assert shop.failed.get(id).reason == "deadline_exceeded"
        assert "its deadline comes before its rate limit lets it run" in shop.failed.get(id).error_message

    @pytest.mark.any_database
    def test_inline_and_a_direct_call_skip_it(self, shop):
        tokens = hourly_tokens()

        def flow(context):
            context.spend(tokens, 1000)
            context.acquire("more", tokens)

        flow(JobContext(id=1, name="flow", queue="default", attempt=1, max_attempts=1))
        with shop.inline() as runs:
            start(shop, flow)
        assert statuses(runs) == ["done"]

    @pytest.mark.any_database
    @pytest.mark.parametrize(
        ("call", "message"),
        [
            (lambda context: context.acquire(hourly_tokens()), "call it as acquire(name, rate, cost=1)"),
            (lambda context: context.acquire("a", "tokens"), "rate must be a RateLimited"),
            (lambda context: context.acquire("a", hourly_tokens(), cost="1"), "cost must be a number of permits"),
            (lambda context: context.spend(hourly_tokens(), {"total": 1}), "permits must be a number of permits, got dict"),
            (lambda context: [context.spend(hourly_tokens(burst=burst), 1) for burst in (1, 2)], "have the same key"),
        ],
    )
    def test_a_mistake_names_its_cause(self, shop, call, message):
        id = start(shop, call, max_attempts=1)
        shop.drain()
        assert message in shop.failed.get(id).error_message
