"""
How to install an optional dependency.
"""

__all__ = ["install_command"]

# The extras of pyproject.toml that errors refer to; those of the databases are named by their drivers.
# They are repeated here because a vendored package has no metadata to read them from.
REQUIREMENTS = {
    "psycopg": ["psycopg[binary]>=3.2.3"],
    "pymysql": ["pymysql[rsa]>=1.1.0"],
    "prometheus": ["prometheus-client>=0.20"],
    "web": ["starlette>=0.40", "jinja2>=3.1", "uvicorn>=0.30"],
    "encryption": ["cryptography>=42.0.0"],
    "reload": ["watchfiles>=1.0"],
    "dotenv": ["python-dotenv>=1.0.0"],
    "rabbitmq": ["amqp>=5.2"],
    "kafka": ["confluent-kafka>=2.3"],
    "redis": ["redis>=5.0.1"],
    "sqs": ["boto3>=1.34"],
}


def install_command(extra: str) -> str:
    """
    The pip command for an extra.

    It names the packages, so that it works however sqlqueue was installed. Double quotes also work in cmd.exe.
    """
    return "pip install " + " ".join(f'"{requirement}"' for requirement in REQUIREMENTS[extra])
