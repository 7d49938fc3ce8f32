"""
Runs a command with a private PostgreSQL in SQLQUEUE_TEST_POSTGRESQL_URL: python -m tests.support.with_postgresql COMMAND…
"""

import os
import subprocess
import sys
from contextlib import closing

from tests.support.servers import Servers

if __name__ == "__main__":
    with closing(Servers(os.environ, cheap_logins=True)) as servers:
        url = servers.get("postgresql").url.render_as_string(hide_password=False)
        sys.exit(subprocess.call(sys.argv[1:], env=os.environ | {"SQLQUEUE_TEST_POSTGRESQL_URL": url}))
