"""
What a push takes as its first argument, and SQLAlchemy's async classes for annotations.

SQLAlchemy's asyncio extension cannot be imported without greenlet. Inspecting a signature resolves its lazy imports,
but not the value of an alias. So an annotation names those classes only through these aliases.
"""

from typing import Any

lazy from sqlalchemy import Connection
lazy from sqlalchemy.ext import asyncio
lazy from sqlalchemy.orm import Session, scoped_session

__all__ = [
    "AnyAsyncSession",
    "AnySession",
    "AsyncConnection",
    "AsyncEngine",
    "AsyncScopedSession",
    "AsyncSession",
    "AsyncTransaction",
    "Transaction",
]

type AsyncConnection = asyncio.AsyncConnection
type AsyncEngine = asyncio.AsyncEngine
type AsyncScopedSession = asyncio.async_scoped_session[Any]
type AsyncSession = asyncio.AsyncSession

type AnySession = Session | scoped_session[Any] | Connection
type AnyAsyncSession = AsyncSession | AsyncConnection | AsyncScopedSession
type Transaction = Session | Connection
"""What the function of a step may take."""
type AsyncTransaction = AsyncSession | AsyncConnection
