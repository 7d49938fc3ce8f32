"""
What an operator does to jobs, queues and batches.
"""

from __future__ import annotations

from dataclasses import replace

from click.testing import CliRunner

from sqlqueue.cli import main
from tests.simulation.machine import Machine, operation
from tests.simulation.plans import QUEUES
from tests.simulation.state import Batch, Job


class Operators(Machine):
    def waiting(self) -> list[Job]:
        return [job for job in self.model.jobs if job.run is None]

    @operation(lambda self: self.model.jobs)
    def cancel(self) -> None:
        self._cancel(self.random.choice(self.model.jobs))

    @operation(lambda self: any(job.run for job in self.model.jobs))
    def cancel_claimed(self) -> None:
        self._cancel(self.random.choice([job for job in self.model.jobs if job.run]))

    def _cancel(self, job: Job) -> None:
        with self.step(f"cancel {job}"):
            assert self.system.queue.cancel(job.id), "I1 cancel did not find a job"
            self.model.fail(job, "cancelled")

    @operation(waiting)
    def clear(self) -> None:
        queue = self.random.choice(self.waiting()).plan.queue
        with self.step(f"clear {queue}"):
            cleared = [job for job in self.waiting() if job.plan.queue == queue]
            count = self.system.queue.clear(queue)
            assert count == len(cleared), f"I7 clear returned a wrong count: {count} for {cleared}"
            for job in cleared:
                self.model.leave(job, "skipped")

    @operation(lambda self: self.model.jobs or self.model.failed)
    def delete(self) -> None:
        self._delete(self.random.choice([*self.model.jobs * 3, *self.model.failed]), by_key=False)

    @operation(lambda self: self.model.keys)
    def delete_by_key(self) -> None:
        job = self.random.choice([job for job in (*self.model.jobs, *self.model.failed) if job.plan.unique])
        self._delete(job, by_key=True)

    def _delete(self, named: Job, *, by_key: bool) -> None:
        job, commit = self.model.keys.get(str(named.plan.unique)) if by_key else named, self.random.random() < 0.75
        with self.step(f"delete {f'the key {named.plan.unique}' if by_key else named}{'' if commit else ' and roll back'}"):
            deleted = self.system.delete(named.plan, None if by_key else named.id, commit=commit)
            assert deleted == (job in self.waiting()), f"I7 delete gave a wrong answer: {deleted}"
            if job and deleted and commit:
                if job.member is not None:  # the model has no batches that await a fold
                    self.system.repair()
                self.model.leave(job, "skipped")
                self.model.needs_repair = True

    @operation(waiting)
    def delete_by_sql(self) -> None:
        job = self.random.choice(self.waiting())
        with self.step(f"DELETE {job}"):
            self.system.delete_row(job.id)
            self.model.leave(job, "deleted")
            self.model.deleted.add(job.id)
            self.model.needs_repair = True

    @operation(lambda self: "lanes" in self.planner.features)
    def pause_or_resume(self) -> None:
        if self.model.paused:
            self._resume()
            return
        queue = self.random.choice(QUEUES)
        with self.step(f"pause {queue}"):
            self.system.queue.pause(queue)
            self.model.paused.add(queue)
            self.model.needs_repair = True

    def _resume(self) -> None:
        assert self.system.queue.paused() == sorted(self.model.paused), "I7 the list of paused queues is wrong"
        while self.model.paused:
            with self.step(f"resume {(queue := self.model.paused.pop())}"):
                assert self.system.queue.resume(queue)

    # --- failed jobs

    @operation(lambda self: self.model.failed)
    def retry_one(self) -> None:
        job = self.random.choice(self.model.failed)
        to_queue = (None, *QUEUES)[self.model.step % 3] if "lanes" in self.planner.features else None
        with self.step(f"retry {job} {to_queue=}"):
            count = self.system.queue.failed.retry(id=[job.id], to_queue=to_queue)
            assert count == self.model.retry(job), f"F2 a retry gave a wrong answer: {count}"
            if count:
                job.plan = replace(job.plan, queue=to_queue or job.plan.queue)

    @operation(lambda self: self.model.failed)
    def retry_all(self) -> None:
        skip = self.random.random() < 0.5
        with self.step(f"retry all{' but the cancelled' * skip}: {self.model.failed}"):
            selected = [job for job in self.model.failed if not (skip and job.reason == "cancelled")]
            failed = self.system.queue.failed
            count = failed.retry(all=True) if skip else failed.retry(id=[job.id for job in selected])
            expected = sum(self.model.retry(job) for job in sorted(selected, key=lambda job: job.id))
            assert count == expected, f"F2 a retry gave a wrong answer: {count}"

    @operation(lambda self: self.model.failed)
    def forget(self) -> None:
        job = self.random.choice(self.model.failed)
        with self.step(f"forget {job}"):
            assert self.system.queue.failed.forget(id=[job.id]) == 1
            self.model.failed.remove(job)

    # --- batches

    @operation(lambda self: self.model.batches)
    def cancel_batch(self) -> None:
        batches = self.model.batches
        self._cancel_batch(self.random.choices(batches, [5 if batch.pending else 1 for batch in batches])[0])

    def _cancel_batch(self, batch: Batch) -> None:
        with self.step(f"cancel {batch.label}"):
            cancelled = self.system.queue.batches.cancel(batch.id)
            assert cancelled == (batch.pending > 0 and not batch.cancelled), f"I5 batches.cancel gave a wrong answer: {cancelled}"
            self.model.cancel_batch(batch)

    @operation(lambda self: self.model.batches)
    def forget_batch(self) -> None:
        batch = self.random.choice(self.model.batches)
        with self.step(f"forget {batch.label}"):
            batch.forgotten = self.system.queue.batches.forget(batch.id)
            assert batch.forgotten == (not batch.pending), f"I5 batches.forget gave a wrong answer: {batch.forgotten}"
            if batch.forgotten:
                self.model.batches.remove(batch)

    # --- moving

    @operation(lambda self: self.planner.may_copy and self.model.step > 20)
    def copy(self) -> None:
        self.planner.may_copy = False
        self.stop_workers()
        with self.step("copy"):
            source, self.system = self.system, self.cleanup.enter_context(self.new_system())
            result = CliRunner().invoke(main, ["copy", source.url, self.system.url], catch_exceptions=False)
            assert result.exit_code == 0, result.output

    def wind_down(self) -> None:
        self._resume()
        for batch in self.model.batches:
            if batch.count("deleted"):
                self._cancel_batch(batch)
        super().wind_down()
