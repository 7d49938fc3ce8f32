"""
sqlqueue_tables version 1

Revision ID: af4bb6b2d62a
Revises: 3f7c1d08a95e
Create Date: 2026-12-17 18:08:50.285211
"""

import sqlalchemy as sa
from alembic import op
from sqlqueue import migrations

revision = 'af4bb6b2d62a'
down_revision = '3f7c1d08a95e'
branch_labels = None
depends_on = None


def upgrade() -> None:
    migrations.upgrade(op, version=1, unversioned=True)


def downgrade() -> None:
    migrations.downgrade(op, version=1, unversioned=True)
