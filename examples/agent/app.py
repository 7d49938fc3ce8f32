"""
The HTTP side. Run it in the folder `examples`:  uvicorn agent.app:app
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated
from uuid import uuid4

from fastapi import Body, Depends, FastAPI, Header, HTTPException
from fastapi import Path as InPath
from fastapi.responses import FileResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent

from .jobs import answer, approval_key
from .models import Base, Ticket, engine, queue, sessions
from .plans import subscriptions


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)  # a real shop would use Alembic, see `sqlqueue install`
    yield
    await engine.dispose()


app = FastAPI(lifespan=lifespan)


@app.get("/")
def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("page.html"))


@app.post("/tickets", status_code=201)
async def ask(question: Annotated[str, Body(embed=True, max_length=2000)], shop: str = "teapots") -> dict[str, str]:
    if shop not in subscriptions:
        raise HTTPException(404)
    ticket_id = uuid4().hex
    async with sessions.begin() as session:
        job = answer.options(headers={"ticket": ticket_id, "shop": shop}, fair_by=shop)
        pushed = await job.push_async(session, ticket_id, question)
        session.add(Ticket(id=ticket_id, job_id=pushed.id))
    return {"id": ticket_id}


async def job_of_ticket(ticket_id: str) -> int:
    """`follow` checks no permission, so this is the place for it. The session ends here, and not with the stream."""
    async with sessions() as session:
        if (ticket := await session.get(Ticket, ticket_id)) is None:
            raise HTTPException(404)
        return ticket.job_id


JobId = Annotated[int, Depends(job_of_ticket)]


@app.get("/tickets/{ticket_id}/events", response_class=EventSourceResponse)
async def events(job_id: JobId, last_event_id: Annotated[int, Header(ge=0, lt=10**15)] = 0) -> AsyncIterator[ServerSentEvent]:
    """A browser that has lost the connection asks again, with the id of its last event."""
    async for item in queue.follow_async(job_id, after=last_event_id):
        yield ServerSentEvent(id=str(item.position), event=item.kind, data=item)
    job = await queue.lookup_async(job_id)
    state = "expired" if job is None else "cancelled" if job.reason == "cancelled" else job.state
    yield ServerSentEvent(event="end", data=state)


@app.post("/tickets/{ticket_id}/approvals/{approval}", dependencies=[Depends(job_of_ticket)])
async def decide(
    ticket_id: str, approval: Annotated[str, InPath(pattern=r"^\d{1,3}-\d{1,3}$")], is_approved: Annotated[bool, Body(embed=True)]
) -> None:
    """A real shop would let only its staff call this."""
    async with sessions.begin() as session:
        if await queue.signal_async(session, approval_key(ticket_id, approval), is_approved) != "accepted":
            raise HTTPException(409, "it has been decided already")


@app.post("/tickets/{ticket_id}/cancel")
async def cancel(job_id: JobId) -> None:
    if not await queue.cancel_async(job_id):
        raise HTTPException(409, "the answer has ended")
