"""
How to install an optional dependency.
"""

__all__ = ["install_command"]

# The extras of pyproject.toml that errors refer to; those of the databases are named by their drivers.
# They are repeated here because a vendored package has no metadata to read them from.
REQUIREMENTS = {
    "psycopg": ["psycopg[binary]>=3.3.11"],
    "pymysql": ["pymysql[rsa]>=1.2.4"],
    "prometheus": ["prometheus-client>=0.27.0"],
    "web": ["starlette>=1.11.2", "jinja2>=3.1.6", "uvicorn>=0.59.1"],
    "encryption": ["cryptography>=51.0.1"],
    "reload": ["watchfiles>=1.3.0"],
    "dotenv": ["python-dotenv>=1.2.5"],
    "rabbitmq": ["amqp>=5.4.2"],
    "kafka": ["confluent-kafka>=2.17.0"],
    "redis": ["redis>=8.2.1"],
    "sqs": ["boto3>=1.45.15"],
}


def install_command(extra: str) -> str:
    """
    The pip command for an extra.

    It names the packages, so that it works however sqlqueue was installed. Double quotes also work in cmd.exe.
    """
    return "pip install " + " ".join(f'"{requirement}"' for requirement in REQUIREMENTS[extra])
