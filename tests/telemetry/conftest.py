from tests.support.hosts import host

__all__ = ["host"]
