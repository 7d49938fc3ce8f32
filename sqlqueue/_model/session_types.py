"""
What a push takes as its first argument.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeAlias

if TYPE_CHECKING:
    from sqlalchemy import Connection
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, async_scoped_session
    from sqlalchemy.orm import Session, scoped_session

__all__ = ["AnyAsyncSession", "AnySession", "AsyncTransaction", "Transaction"]

AnySession: TypeAlias = "Session | scoped_session[Any] | Connection"
AnyAsyncSession: TypeAlias = "AsyncSession | AsyncConnection | async_scoped_session[Any]"
Transaction: TypeAlias = "Session | Connection"
"""What the function of a step may take."""
AsyncTransaction: TypeAlias = "AsyncSession | AsyncConnection"
