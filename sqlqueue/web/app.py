"""
The dashboard as an ASGI application: who may see and change what, and how pages are made.
"""

from __future__ import annotations

import inspect
import secrets
from collections.abc import Awaitable, Callable
from hmac import compare_digest
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, quote, unquote, urlsplit

from jinja2 import Environment, PackageLoader
from sqlalchemy.exc import SQLAlchemyError
from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from .._jobs.logs import log
from .._queue import Queue
from ..errors import OptionError, SqlQueueError
from . import changes, pages
from .format import FILTERS

__all__ = ["Authorize", "dashboard"]

Authorize = Callable[[Request], Any]
HERE = Path(__file__).parent
TOKEN, NOTE = "sqlqueue_token", "sqlqueue_note"
LARGEST_FORM = 200_000
HEADERS = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; "
        "base-uri 'none'; frame-ancestors 'none'"
    ),
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",
    "Cache-Control": "no-store",
}


def dashboard(queue: Queue, *, authorize: Authorize | None = None, read_only: bool = False) -> Starlette:
    """
    Make an application that shows a queue and changes it.

    Args:
        queue: the queue.
        authorize: called with each request, also as an `async def`. It returns the name of the user, or something false to refuse the
            request. The name stands in the log beside each change.
        read_only: True to allow no changes. Then `authorize` is not needed.

    Raises:
        OptionError: neither of the two is given: everybody who can reach the page could change the queue.

    Example:
        `app.mount("/queue", dashboard(queue, authorize=lambda request: request.session.get("admin")))`
    """
    if authorize is None and not read_only:
        raise OptionError("dashboard(queue) needs authorize=…, a function that says who may use it, or read_only=True")
    site = _Site(queue, authorize, read_only)
    routes: list[Route | Mount] = [Route(path, site.show(page)) for path, page in pages.PAGES.items()]
    routes += [Route(path, site.change(change), methods=["POST"]) for path, change in changes.CHANGES.items()]
    return Starlette(routes=[*routes, Mount("/static", StaticFiles(directory=HERE / "static"))])


class _Site:
    def __init__(self, queue: Queue, authorize: Authorize | None, read_only: bool) -> None:
        self._queue = queue
        self._authorize = authorize
        self._read_only = read_only
        self._templates = Environment(loader=PackageLoader("sqlqueue.web"), autoescape=True, trim_blocks=True, lstrip_blocks=True)
        self._templates.filters |= FILTERS

    def show(self, page: pages.Page) -> Callable[[Request], Awaitable[Response]]:
        """
        Answer a request for a page.
        """

        async def answer(request: Request) -> Response:
            if (user := await self._user(request)) is None:
                return PlainTextResponse("you may not see this page", 403, HEADERS)
            token = request.cookies.get(TOKEN) or secrets.token_urlsafe(24)
            root = request.scope.get("root_path", "")
            given = {"root": root, "user": user, "token": token, "read_only": self._read_only, "path": request.url.path.removeprefix(root)}
            given |= {"note": unquote(request.cookies.get(NOTE, "")), "here": request.url.path, "query": request.query_params}
            try:
                template, found = await run_in_threadpool(page, self._queue, request)
                status = 200
            except pages.NotFound as error:
                template, found, status = "problem.html", {"title": "Not found", "problem": str(error)}, 404
            except (OptionError, ValueError, OverflowError) as error:  # of what somebody has typed
                what = str(error) if isinstance(error, OptionError) else "this address has a value that nothing can have"
                template, found, status = "problem.html", {"title": "Not possible", "problem": what}, 400
            except (SQLAlchemyError, SqlQueueError) as error:
                template, found, status = "problem.html", {"title": "Problem", "problem": _describe(error), "live": True}, 503
            given["parts"] = self._templates.get_template("parts.html").make_module(given)
            html = self._templates.get_template(template).render(given | found)
            response = HTMLResponse(html, status, HEADERS)
            path = f"{root}/"
            response.set_cookie(TOKEN, token, path=path, httponly=True, samesite="lax", secure=request.url.scheme == "https")
            if NOTE in request.cookies:
                response.delete_cookie(NOTE, path=path)
            return response

        return answer

    def change(self, change: changes.Change) -> Callable[[Request], Awaitable[Response]]:
        """
        Answer a form: change something, and go back to the page.
        """

        async def answer(request: Request) -> Response:
            if (user := await self._user(request)) is None or self._read_only:
                return PlainTextResponse("you may not change this queue", 403, HEADERS)
            body = bytearray()
            async for part in request.stream():
                body += part
                if len(body) > LARGEST_FORM:
                    return PlainTextResponse("this form is too large", 413, HEADERS)
            form = parse_qs(body.decode("utf-8", "replace"))
            if not _is_ours(request, form.get("token", [""])[0]):
                return PlainTextResponse("this form does not come from the dashboard, or is too old: load the page again", 403, HEADERS)
            try:
                note = await run_in_threadpool(change, self._queue, request.path_params, form)
                log.info("dashboard: %s: %s", user, note)
            except (SQLAlchemyError, SqlQueueError) as error:
                note = _describe(error)
            except OverflowError:
                note = "there is no such id"
            root = request.scope.get("root_path", "")
            back = form.get("back", ["/"])[0]
            response = RedirectResponse(root + (back if back.startswith("/") and not back.startswith(("//", "/\\")) else "/"), 303, HEADERS)
            response.set_cookie(NOTE, quote(note[:500]), max_age=60, path=f"{root}/", httponly=True, samesite="strict")
            return response

        return answer

    async def _user(self, request: Request) -> str | None:
        if self._authorize is None:
            return ""
        user = self._authorize(request)
        if inspect.isawaitable(user):
            user = await user
        return str(user) if user else None


def _is_ours(request: Request, token: str) -> bool:
    """
    Whether a form comes from a page of the dashboard: only such a page knows the token of the cookie.
    """
    known = request.cookies.get(TOKEN, "")
    site = request.headers.get("sec-fetch-site", "same-origin")
    if (origin := request.headers.get("origin")) is not None:
        hosts = {request.headers.get("host"), request.headers.get("x-forwarded-host")}
        site = "same-origin" if urlsplit(origin).netloc in hosts else "cross-site"
    return bool(known) and compare_digest(known.encode(), token.encode()) and site in ("same-origin", "none")


def _describe(error: Exception) -> str:
    return str(error) if isinstance(error, SqlQueueError) else "the database does not answer, or refuses to"
