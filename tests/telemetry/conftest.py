from tests.processes.conftest import host

__all__ = ["host"]
