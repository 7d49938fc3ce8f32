"""
Whether another session has locked the row that the network tests keep in `silent_accounts`.
"""


def is_locked(observer):
    with observer.connect() as connection:
        return connection.exec_driver_sql("SELECT id FROM silent_accounts FOR UPDATE SKIP LOCKED").first() is None
