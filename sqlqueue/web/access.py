"""
Who may use the dashboard, and which forms it accepts.
"""

import inspect
from collections.abc import Callable
from contextlib import suppress
from hmac import compare_digest
from typing import Any

from starlette.middleware.base import RequestResponseEndpoint
from starlette.requests import Request
from starlette.responses import PlainTextResponse, RedirectResponse, Response

from sqlqueue._model.logs import log
from sqlqueue._model.text.wording import type_name

__all__ = ["TOKEN", "Authorize", "csrf_refusal", "identify", "require_token"]

type Authorize = Callable[[Request], Any]
TOKEN = "sqlqueue_token"
UNNAMED = "an authorized user"


async def identify(authorize: Authorize, request: Request) -> str | Response | None:
    """
    The name of an admitted user, the response that `authorize` has returned instead, or None.

    Truthiness would not do: a redirect to the login is true, and so is an anonymous user.
    """
    answer = authorize(request)
    if inspect.isawaitable(answer):
        answer = await answer
    if isinstance(answer, Response):
        return answer
    if isinstance(answer, str):
        return answer.strip() or None
    if answer is True:
        return UNNAMED
    is_authenticated = getattr(answer, "is_authenticated", None)
    if is_authenticated is True:
        with suppress(AttributeError, NotImplementedError):
            return str(answer.display_name) or UNNAMED
        return str(answer)
    if is_authenticated is not False and answer:
        wanted = "a name, True, a user whose is_authenticated is True, or a response of Starlette"
        log.error("dashboard: refused a request, because authorize returned %s and not %s", type_name(answer), wanted)
    return None


async def require_token(token: str, request: Request, call_next: RequestResponseEndpoint) -> Response:
    """
    Middleware that admits whoever has opened a URL with `token`.
    """
    cookie = f"sqlqueue_access_{request.url.port}"  # all ports of a host share their cookies
    if not _matches(token, request.query_params.get("token", "")):
        if _matches(token, request.cookies.get(cookie, "")):
            return await call_next(request)
        return PlainTextResponse("open the URL with the token that «sqlqueue web» has printed", 403)
    if "text/html" in request.headers.get("accept", ""):  # a browser would keep the token in its address bar
        url = request.url.remove_query_params("token").replace(scheme="", netloc="")
        response: Response = RedirectResponse("/" + str(url).lstrip("/"), 303)
    else:
        response = await call_next(request)
    response.set_cookie(cookie, token, httponly=True, secure=request.url.scheme == "https")
    return response


def csrf_refusal(request: Request, token: str) -> str | None:
    """
    Why a form is rejected, or None. Only the dashboard's own pages know the cookie's token.
    """
    headers = request.headers
    if not _matches(request.cookies.get(TOKEN, ""), token):
        return "this form does not come from the dashboard, or is too old: load the page again"
    # The browser sets this header itself, and knows the public address, whatever a proxy does to Host. It omits it on
    # plain HTTP.
    if (site := headers.get("sec-fetch-site")) is not None:
        return None if site in ("same-origin", "none") else "this form comes from another site"
    hosts = {headers.get("host"), headers.get("x-forwarded-host", "").partition(",")[0].strip() or None}
    origin = headers.get("origin")
    if origin is None or origin.partition("://")[2] in hosts:
        return None
    return (
        "the Origin of this form is not this host. "
        "A proxy has to forward the browser's host and port in Host or X-Forwarded-Host"
    )


def _matches(known: str, given: str) -> bool:
    return bool(known) and compare_digest(known.encode(), given.encode())
