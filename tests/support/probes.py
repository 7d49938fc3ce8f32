"""
Asks the port of `--health-port`.
"""

from contextlib import closing
from http.client import HTTPConnection

from tests.support.workers import PATIENCE, eventually


def probe(port, path, method="GET"):
    """The status and the text of the answer. The status is None if nothing listens."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as connection:
        try:
            connection.request(method, path)
        except ConnectionRefusedError:
            return None, ""
        response = connection.getresponse()
        return response.status, response.read().decode()


def await_answer(port, path, status, words=""):
    def ask():
        found, text = probe(port, path)
        return found == status and words in text and text

    return eventually(ask, f"{path} answers {status} {words}")
