"""
sqlqueue_tables version 5

Revision ID: 3001ab72974b
Revises: 57ae3b7337c8
Create Date: 2027-01-09 13:13:48.106424
"""

import sqlalchemy as sa
from alembic import op
from sqlqueue import migrations

revision = '3001ab72974b'
down_revision = '57ae3b7337c8'
branch_labels = None
depends_on = None


def upgrade() -> None:
    migrations.upgrade(op, version=5, after=4)


def downgrade() -> None:
    migrations.downgrade(op, version=5, after=4)
