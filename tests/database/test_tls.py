"""
The queue connects with its own driver, and checks the server as the application's engine does.
"""

import ipaddress
import shutil
import ssl
import subprocess
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncEngine, create_async_engine

from sqlqueue import NotConfigured, OptionError, Queue, UnusableDatabase, Worker
from tests.support.configured_servers import server_with
from tests.support.servers import PASSWORD
from tests.support.workers import PATIENCE, run_beside

POSTGRESQL = pytest.mark.databases("postgresql")
MYSQL = pytest.mark.databases("mysql", "mariadb")
SERVERS = pytest.mark.databases("postgresql", "mysql", "mariadb")


def issue(folder, name, issuer=None, *, is_ca=False):
    """Write NAME.pem and NAME.key. The certificate is valid for 127.0.0.1, and not for localhost."""
    key = rsa.generate_private_key(65537, 2048)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    signer, signing_key = issuer or (subject, key)
    now, day = datetime.now(UTC), timedelta(days=1)
    builder = x509.CertificateBuilder(signer, subject, key.public_key(), x509.random_serial_number(), now - day, now + day)
    for extension, critical in (
        (x509.BasicConstraints(is_ca, None), True),
        (x509.KeyUsage(True, False, True, False, False, is_ca, is_ca, False, False), True),
        (x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False),
        (x509.AuthorityKeyIdentifier.from_issuer_public_key(signing_key.public_key()), False),
        (x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]), False),
    ):
        builder = builder.add_extension(extension, critical)
    pem = serialization.Encoding.PEM
    (folder / f"{name}.pem").write_bytes(builder.sign(signing_key, hashes.SHA256()).public_bytes(pem))
    (folder / f"{name}.key").write_bytes(key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
    (folder / f"{name}.key").chmod(0o600)
    return subject, key


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    folder = tmp_path_factory.mktemp("certificates")
    authority = issue(folder, "ca", is_ca=True)
    issue(folder, "other", is_ca=True)
    issue(folder, "server", authority)
    issue(folder, "client", authority)
    issue(folder, "pinned")
    (folder / "pg_hba.conf").write_text("hostssl all client 127.0.0.1/32 cert\nhostssl all all 127.0.0.1/32 scram-sha-256\n")
    return folder


@pytest.fixture(scope="module")
def url(server, certificates):
    """A server that accepts only TLS. Its user `client` needs a certificate."""
    if server.name == "postgresql":
        options = ["--ssl=on", "--ssl_cert_file=server.pem", "--ssl_key_file=server.key", "--ssl_ca_file=ca.pem"]
        users = ["CREATE USER client SUPERUSER"]
    else:
        options = ["--ssl-cert=server.pem", "--ssl-key=server.key", "--ssl-ca=ca.pem"]
        users = [
            f"CREATE USER client@'127.0.0.1' IDENTIFIED BY '{PASSWORD}' REQUIRE X509",
            "GRANT ALL ON *.* TO client@'127.0.0.1'",
            "SET GLOBAL require_secure_transport = ON",
        ]
    with server_with(server.name, *options, files=certificates.iterdir()) as url:
        with sa.create_engine(url, poolclass=sa.NullPool).begin() as connection:
            for statement in users:
                connection.exec_driver_sql(statement)
        yield url


@pytest.fixture(autouse=True)
def beside_the_certificates(certificates, monkeypatch):
    monkeypatch.chdir(certificates)


def application(url, driver, query=None, **arguments):
    pytest.importorskip(driver.removesuffix("_async"))
    url = url.set(drivername=f"{url.get_backend_name()}+{driver}", query=query or {})
    create = create_async_engine if url.get_dialect().is_async else sa.create_engine
    return create(url, connect_args=arguments, poolclass=sa.NullPool)


def trusting(ca=None, **attributes):
    context = ssl.create_default_context(cafile=ca)
    for name, value in attributes.items():
        setattr(context, name, value)
    return context


def assert_connects(source):
    with Queue(source) as queue:
        assert queue.size("default") == 0
        with queue.begin() as session:
            assert session.scalar(sa.text("SELECT 1")) == 1


def assert_distrusts(source):
    with Queue(source) as queue:
        with pytest.raises(DBAPIError, match="certificate"):
            queue.size("default")
        if isinstance(source, AsyncEngine | sa.URL):  # otherwise begin() uses the application's engine
            with pytest.raises(DBAPIError, match="certificate"), queue.begin() as session:
                session.connection()


def libpq(ca):
    return {"sslmode": "verify-full", "sslrootcert": str(ca)}


def dsn(url, ca, **settings):
    return url.set(drivername="postgresql", query=libpq(ca) | settings).render_as_string(hide_password=False)


def with_creator(url, ca):
    import psycopg2

    return sa.create_engine("postgresql+psycopg2://", creator=lambda: psycopg2.connect(dsn(url, ca)), poolclass=sa.NullPool)


# Each takes a URL and the CA to trust. "system" ones find it in SSL_CERT_FILE, "environment" ones in PGSSLROOTCERT.
POSTGRESQL_SET_UPS = {
    "asyncpg context": lambda url, ca: application(url, "asyncpg", ssl=trusting(ca)),
    "asyncpg system context": lambda url, ca: application(url, "asyncpg", ssl=trusting()),
    "asyncpg system True": lambda url, ca: application(url, "asyncpg", ssl=True),
    "asyncpg environment mode": lambda url, ca: application(url, "asyncpg", ssl="verify_full"),
    "asyncpg environment query": lambda url, ca: application(url, "asyncpg", {"ssl": "verify-full"}),
    "asyncpg dsn": lambda url, ca: create_async_engine("postgresql+asyncpg://", connect_args={"dsn": dsn(url, ca, work_mem="8MB")}),
    "asyncpg url": lambda url, ca: url.set(drivername="postgresql+asyncpg", query=libpq(ca)),
    "asyncpg url with dsn": lambda url, ca: sa.URL.create("postgresql+asyncpg", query={"dsn": dsn(url, ca)}),
    "psycopg": lambda url, ca: application(url, "psycopg", **libpq(ca)),
    "psycopg async": lambda url, ca: application(url, "psycopg_async", sslmode="verify-full", sslrootcert=ca),
    "psycopg2": lambda url, ca: application(url, "psycopg2", sslmode="verify-full", sslrootcert=ca),
    "psycopg2 creator": with_creator,
    "pg8000": lambda url, ca: application(url, "pg8000", ssl_context=trusting(ca)),
}
MYSQL_SET_UPS = {
    "aiomysql context": lambda url, ca: application(url, "aiomysql", ssl=trusting(ca)),
    "aiomysql system True": lambda url, ca: application(url, "aiomysql", ssl=True),
    "asyncmy context": lambda url, ca: application(url, "asyncmy", ssl=trusting(ca)),
    "asyncmy dict": lambda url, ca: application(url, "asyncmy", ssl={"ca": ca}),
    "asyncmy system dict": lambda url, ca: application(url, "asyncmy", ssl={}),
    "asyncmy system True": lambda url, ca: application(url, "asyncmy", ssl=True),
    "asyncmy query": lambda url, ca: application(url, "asyncmy", {"ssl_ca": str(ca)}),
    "asyncmy system url": lambda url, ca: url.set(drivername="mysql+asyncmy", query={"ssl": "true"}),
    "pymysql": lambda url, ca: application(url, "pymysql", ssl=trusting(ca)),
    "pymysql static pool": lambda url, ca: sa.create_engine(
        url, poolclass=sa.StaticPool, connect_args={"ssl_ca": ca, "ssl_verify_cert": True, "ssl_verify_identity": True}
    ),
}


@pytest.fixture
def check(url, certificates, monkeypatch):
    def check(name, set_up):
        for host, ca, expected in (
            ("127.0.0.1", "ca.pem", assert_connects),
            ("127.0.0.1", "other.pem", assert_distrusts),
            ("localhost", "ca.pem", assert_distrusts),
        ):
            for word, variable in (("system", "SSL_CERT_FILE"), ("environment", "PGSSLROOTCERT")):
                if word in name:
                    monkeypatch.setenv(variable, ca)
            expected(set_up(url.set(host=host), certificates / ca))

    return check


@POSTGRESQL
@pytest.mark.parametrize("name", POSTGRESQL_SET_UPS)
def test_postgresql_is_verified_by_ca_and_host_name(check, name):
    """W8: the queue verifies the server as the application does."""
    check(name, POSTGRESQL_SET_UPS[name])


@MYSQL
@pytest.mark.parametrize("name", MYSQL_SET_UPS)
def test_mysql_is_verified_by_ca_and_host_name(check, name):
    check(name, MYSQL_SET_UPS[name])


@SERVERS
def test_checks_that_the_application_has_turned_off_stay_off(url, server):
    driver, url = "asyncpg" if server.name == "postgresql" else "asyncmy", url.set(host="localhost")
    assert_connects(application(url, driver, ssl=trusting("ca.pem", check_hostname=False)))
    assert_distrusts(application(url, driver, ssl=trusting("other.pem", check_hostname=False)))
    assert_connects(application(url, driver, ssl=trusting(check_hostname=False, verify_mode=ssl.CERT_NONE)))
    assert_connects(application(url, driver, ssl="require" if driver == "asyncpg" else {"verify_mode": ssl.CERT_NONE}))


@SERVERS
def test_a_worker_ends_on_an_untrusted_certificate(url, server):
    engine = application(url, "asyncpg" if server.name == "postgresql" else "aiomysql", ssl=ssl.create_default_context())
    with pytest.raises(UnusableDatabase, match=r"certificate verify failed.*TLS settings"):
        run_beside(Worker(Queue(engine), stop_when_empty=True)).result(PATIENCE)


@POSTGRESQL
@pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl")
def test_a_ca_in_a_directory_is_trusted(url, tmp_path):
    shutil.copy("ca.pem", tmp_path)
    subprocess.run(["openssl", "rehash", tmp_path], check=True)
    assert_connects(application(url, "asyncpg", ssl=ssl.create_default_context(capath=tmp_path)))


@POSTGRESQL
def test_a_pinned_self_signed_certificate_is_trusted(url, certificates):
    options = ["--ssl=on", "--ssl_cert_file=pinned.pem", "--ssl_key_file=pinned.key"]
    with server_with("postgresql", *options, files=certificates.iterdir()) as pinned:
        assert_connects(application(pinned, "asyncpg", ssl=trusting("pinned.pem")))
    assert_distrusts(application(url, "asyncpg", ssl=trusting("pinned.pem")))


@MYSQL
def test_a_client_certificate_is_presented_to_mysql(url):
    url, context = url.set(username="client"), trusting("ca.pem")
    with pytest.raises(DBAPIError, match="Access denied"):
        assert_connects(application(url, "aiomysql", ssl=context))
    context.load_cert_chain("client.pem", "client.key")
    assert_connects(application(url, "aiomysql", ssl=context))
    assert_connects(application(url, "asyncmy", ssl={"ca": "ca.pem", "cert": "client.pem", "key": "client.key"}))


@POSTGRESQL
def test_a_client_certificate_for_postgresql_has_to_be_named(url):
    url, context = url.set(username="client"), trusting("ca.pem")
    context.load_cert_chain("client.pem", "client.key")
    with pytest.raises(NotConfigured, match=r"sslcert and sslkey.*postgresql\+psycopg://client:\*\*\*@.*sslmode=verify-full"):
        assert_connects(application(url, "asyncpg", ssl=context))
    named = libpq("ca.pem") | {"sslcert": "client.pem", "sslkey": "client.key"}
    assert_connects(url.set(drivername="postgresql+asyncpg", query=named))
    assert_connects(application(url, "psycopg_async", **named))


@POSTGRESQL
def test_a_context_that_libpq_cannot_imitate_is_refused(url):
    class Opaque(ssl.SSLContext):
        def get_ca_certs(self, binary_form=False):
            raise NotImplementedError

    for context in (trusting("ca.pem", verify_flags=ssl.VERIFY_CRL_CHECK_CHAIN), Opaque(ssl.PROTOCOL_TLS_CLIENT)):
        with pytest.raises(NotConfigured, match=r"SSLContext.*sslmode=verify-full"):
            assert_connects(application(url, "asyncpg", ssl=context))


@SERVERS
async def test_async_sessions_of_a_url_are_verified(url, server):
    async def connect(ca):
        driver, query = ("postgresql+asyncpg", libpq(ca)) if server.name == "postgresql" else ("mysql+asyncmy", {"ssl_ca": ca})
        async with Queue(url.set(drivername=driver, query=query)).begin_async() as session:
            await session.connection()
        await session.bind.dispose()

    await connect("ca.pem")
    with pytest.raises((DBAPIError, ssl.SSLError), match="certificate"):
        await connect("other.pem")


@MYSQL
def test_mysql_urls_as_hosting_providers_print_them(url):
    for query in ("ssl-mode=REQUIRED", "ssl_mode=required&reconnect=true", "ssl=true&ssl-ca=ca.pem"):
        assert_connects(url.set(drivername="mysql").update_query_string(query))
    for query in ("ssl=true", "sslaccept=strict", 'ssl={"rejectUnauthorized":true}', "ssl-mode=VERIFY_CA&ssl_ca=other.pem"):
        assert_distrusts(url.update_query_string(query))
    assert_connects(url.set(host="localhost").update_query_string("sslMode=VERIFY_CA&ssl_ca=ca.pem"))
    assert_distrusts(url.set(host="localhost").update_query_string("sslMode=VERIFY_IDENTITY&ssl_ca=ca.pem"))
    with pytest.raises(OptionError, match="sslmode must be true, false or one of DISABLED"):
        Queue(url.update_query_string("ssl-mode=REQIRED"))


@POSTGRESQL
def test_postgresql_urls_as_hosting_providers_print_them(url):
    plain = url.set(drivername="postgres").render_as_string(hide_password=False)
    for query in ("ssl=true", "ssl-mode=REQUIRED", "sslmode=require&pgbouncer=true&schema=public"):
        assert_connects(f'"{plain}?{query}"\n')
    assert_distrusts(url.update_query_string("ssl=true&ssl_mode=VERIFY_CA&sslrootcert=other.pem"))
    with pytest.raises(OptionError, match="--schema"):
        Queue(f"{plain}?schema=shop")
