"""
The HTTP side, without the authentication that a real service needs. Run it in the folder `examples`:

    flask --app webhooks.app create-tables
    flask --app webhooks.app run
    sqlqueue work --app webhooks.jobs:queue
"""

import re

from flask import Flask, abort, request
from flask.typing import ResponseReturnValue
from sqlalchemy.orm import Session

from .jobs import announce
from .models import Base, Endpoint, engine

app = Flask(__name__)

URL = re.compile(r"https?://[A-Za-z0-9.-]+(:[0-9]{1,5})?(/[!-~]*)?")
CUSTOMER = "/customers/<int(max=2147483647):customer_id>"


@app.cli.command("create-tables")
def create_tables() -> None:
    Base.metadata.create_all(engine)  # or use Alembic, see `sqlqueue install`


@app.post(f"{CUSTOMER}/endpoints")
def add_endpoint(customer_id: int) -> ResponseReturnValue:
    url = request.form["url"]
    if len(url) > 500 or not URL.fullmatch(url):
        abort(400, "url must be an HTTP or HTTPS address of at most 500 characters, without a password")
    with Session(engine) as session, session.begin():
        session.add(endpoint := Endpoint(customer_id=customer_id, url=url))
        session.flush()
        return {"id": endpoint.id, "secret": endpoint.secret}, 201


@app.post(f"{CUSTOMER}/invoices/<int:number>/payment")
def pay_invoice(customer_id: int, number: int) -> ResponseReturnValue:
    with Session(engine) as session, session.begin():  # your own change belongs in this transaction
        return {"webhook_id": announce(session, customer_id, "invoice.paid", {"invoice": number})}, 201
