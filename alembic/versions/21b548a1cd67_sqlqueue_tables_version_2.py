"""
sqlqueue_tables version 2

Revision ID: 21b548a1cd67
Revises: af4bb6b2d62a
Create Date: 2026-12-25 05:19:43.239547
"""

import sqlalchemy as sa
from alembic import op
from sqlqueue import migrations

revision = '21b548a1cd67'
down_revision = 'af4bb6b2d62a'
branch_labels = None
depends_on = None


def upgrade() -> None:
    migrations.upgrade(op, version=2, after=1)


def downgrade() -> None:
    migrations.downgrade(op, version=2, after=1)
