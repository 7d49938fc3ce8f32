"""
sqlqueue_tables version 3

Revision ID: 4b4cd1387dc1
Revises: 21b548a1cd67
Create Date: 2026-12-26 07:32:02.972776
"""

import sqlalchemy as sa
from alembic import op
from sqlqueue import migrations

revision = '4b4cd1387dc1'
down_revision = '21b548a1cd67'
branch_labels = None
depends_on = None


def upgrade() -> None:
    migrations.upgrade(op, version=3, after=2)


def downgrade() -> None:
    migrations.downgrade(op, version=3, after=2)
