"""
Encrypts arguments in a payload, with Fernet. The format is stored, so it must not change.

The secret arguments and their type tables form an inner payload. It is stored as `<key id>:<token>` in the "encrypted"
entry of the reserved key. Each secret argument leaves a placeholder, so that its name is visible without the key.

The placeholder is `HIDDEN`, or `PRECAUTION` if the producer could not tell whether the argument is sensitive. Readers
replace it whatever it is.
"""

import base64
import hmac
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from typing import Any

from sqlqueue._model.key_kinds import KeyKind
from sqlqueue._model.text.extras import install_command
from sqlqueue._model.text.wording import type_name
from sqlqueue.errors import ArgumentError, NotConfigured, OptionError

from .serialization import HIDDEN, RESERVED, from_json, to_json

__all__ = ["PLACEHOLDERS", "PRECAUTION", "Keyring", "MissingKey", "TamperedValue", "is_encrypted"]

ENTRY = "encrypted"
PRECAUTION = "(encrypted)"
PLACEHOLDERS = (HIDDEN, PRECAUTION)
# Quotes come from .env files and from print(bytes). Splitting a quoted list at its commas leaves unpaired quotes.
KEY = re.compile(r"""(?:b?["'])?(?P<digits>[A-Za-z0-9_+/-]+)=?["']?""")
KEY_DIGITS = 43
STORED = re.compile(r"(?P<id>[0-9a-f]{16}):(?P<token>[A-Za-z0-9_=-]+)")
MAX_KEYS = 10  # a push with unique=True looks up one spelling of its key for each encryption key


class MissingKey(NotConfigured):
    """
    This process lacks the encryption key of a value. Another process may have it.
    """


class TamperedValue(ArgumentError):
    """
    An encrypted value is not what was stored.
    """


class Keyring:
    """
    The encryption keys of a queue. The first encrypts, and all decrypt.

    Raises:
        OptionError: not a list of keys.
        NotConfigured: `cryptography` is not installed.
    """

    def __init__(self, keys: Sequence[str | bytes] | None = None) -> None:
        secrets = [] if keys is None else _checked(keys)
        self._keys = None if keys is None else tuple(keys)
        self.ids: list[str] = [_derive(secret, "id", 8).hex() for secret in secrets]
        """Identify the keys in stored values, without revealing anything about them."""
        self._ciphers = [_cipher(secret) for secret in secrets]
        self._hashes = [hmac.new(_derive(secret, "unique"), digestmod="sha256") for secret in secrets]

    def __bool__(self) -> bool:
        return bool(self.ids)

    def __reduce__(self) -> tuple[Any, ...]:
        return Keyring, (self._keys,)  # for a child process

    def encrypt(
        self, text: str, may_show: Callable[[str], bool], is_unknown: Callable[[str], bool] | None = None
    ) -> str:
        """
        Encrypt those arguments of a payload that `may_show` rejects.

        A partly encrypted payload that these keys cannot open stays as it is.

        Args:
            is_unknown: whether an argument is encrypted only because this process has no code for it.
        """
        payload = from_json(text)
        secret = [name for name in payload if name != RESERVED and not may_show(name)]
        if not is_encrypted(payload):
            unknown = set(filter(is_unknown, secret)) if is_unknown else ()
            return self._encrypt(payload, secret, unknown) if secret else text
        if any(payload[name] not in PLACEHOLDERS for name in secret):
            with suppress(MissingKey, TamperedValue):  # the caller may be the transaction that fails a job
                return self.reencrypt(text, may_show)
        return text

    def reencrypt(self, text: str, may_show: Callable[[str], bool]) -> str:
        """
        Like `encrypt`, but also re-encrypt what is already encrypted, with the first key. Raises as `decrypt` does.
        """
        payload: Any = from_json(text)
        if not is_encrypted(payload):
            return self.encrypt(text, may_show)
        inner = self._open(payload)
        added = [name for name in payload if name != RESERVED and name not in inner and not may_show(name)]
        if not added and payload[RESERVED][ENTRY].startswith(self.ids[0]):
            return text
        secret = [name for name in inner if name != RESERVED]
        unknown = {name for name in secret if payload.get(name) == PRECAUTION}
        return self._encrypt(_merged(payload, inner), secret + added, unknown)

    def decrypt(self, payload: Mapping[str, Any]) -> Mapping[str, Any]:
        """
        The payload as it was before `encrypt`.

        Raises:
            MissingKey: it needs another key.
            TamperedValue: it is damaged.
        """
        return _merged(payload, self._open(payload)) if RESERVED in payload and is_encrypted(payload) else payload

    def without_precautions(self, payload: Mapping[str, Any]) -> Mapping[str, Any]:
        """
        For display: decrypt the arguments that were encrypted only because the producer lacked the job's code.

        What the producer knew to be sensitive stays hidden, as the job's code here may lack `Sensitive`.
        The type table is that of all arguments.
        """
        unknown = [name for name, value in payload.items() if value == PRECAUTION]
        if not unknown or not is_encrypted(payload):
            return payload
        try:
            plain = self.decrypt(payload)
        except MissingKey, TamperedValue:
            plain = dict.fromkeys(unknown, HIDDEN)
        return {**payload, **{name: plain[name] for name in unknown}, RESERVED: plain.get(RESERVED, {})}

    def can_decrypt(self, payload: Mapping[str, Any]) -> bool:
        try:
            self.decrypt(payload)
        except MissingKey, TamperedValue:
            return False
        return True

    def keyed(self, unique_key: str) -> list[str]:
        """
        The HMACs of a stored unique key, one per encryption key. Without that key nobody can test guesses.
        """
        spellings = []
        for id, start in zip(self.ids, self._hashes, strict=True):
            digest = start.copy()
            digest.update(unique_key.encode())
            spellings.append(f"{KeyKind.KEYED_UNIQUE}:{id}:{digest.hexdigest()}")
        return spellings

    def _encrypt(self, payload: Mapping[str, Any], secret: Sequence[str], unknown: Collection[str]) -> str:
        entries = dict(payload.get(RESERVED, {}))
        types = dict(entries.pop("types", {}))
        inner = {name: payload[name] for name in secret}
        if secret_types := {name: types.pop(name) for name in secret if name in types}:  # they repeat the keys of dicts
            inner[RESERVED] = {"types": secret_types}
        if types:
            entries["types"] = types
        token = self._ciphers[0].encrypt(to_json(inner).encode()).decode()
        entries[ENTRY] = f"{self.ids[0]}:{token}"
        placeholders = {name: PRECAUTION if name in unknown else HIDDEN for name in secret}
        return to_json({**payload, **placeholders, RESERVED: entries})

    def _open(self, payload: Mapping[str, Any]) -> dict[str, Any]:
        stored = STORED.fullmatch(str(payload[RESERVED][ENTRY]))
        if stored is not None and isinstance(payload[RESERVED].get("types", {}), dict):
            for cipher in self._ciphers:  # all of them, so that a damaged id cannot make a job wait for ever
                from cryptography.fernet import InvalidToken

                with suppress(InvalidToken):
                    return from_json(cipher.decrypt(stored["token"]).decode())
            if stored["id"] not in self.ids:
                raise MissingKey(
                    f"its arguments need the encryption key with the id {stored['id']}, which is not in encryption_keys"
                )
        raise TamperedValue("its encrypted arguments were changed after they were stored")


def is_encrypted(payload: Mapping[str, Any]) -> bool:
    entries = payload.get(RESERVED)
    return isinstance(entries, dict) and ENTRY in entries


def _merged(payload: Mapping[str, Any], inner: Mapping[str, Any]) -> dict[str, Any]:
    entries = {name: entry for name, entry in payload[RESERVED].items() if name != ENTRY}
    if RESERVED in inner:
        entries["types"] = entries.get("types", {}) | inner[RESERVED]["types"]
    arguments = {name: value for name, value in {**payload, **inner}.items() if name != RESERVED}
    return {RESERVED: entries} | arguments if entries else arguments  # a task's payload must begin with RESERVED


def _checked(keys: object) -> list[bytes]:
    # An empty list most likely comes from an empty environment variable, which must not turn encryption off.
    if not isinstance(keys, list | tuple) or not 1 <= len(keys) <= MAX_KEYS:
        raise OptionError(f"encryption_keys must be a list of 1 to {MAX_KEYS} keys, or None for no encryption")
    secrets: list[bytes] = []
    for index, key in enumerate(keys):
        secret = _decoded(key, f"encryption_keys[{index}]")
        if secret in secrets:
            raise OptionError(f"encryption_keys[{index}] is the same as encryption_keys[{secrets.index(secret)}]")
        secrets.append(secret)
    return secrets


def _decoded(key: object, name: str) -> bytes:
    text = key.decode("latin-1") if isinstance(key, bytes) else key
    if not isinstance(text, str):
        cause = f"is of type {type_name(key)}"
    elif not (text := text.strip()):
        cause = "is empty, perhaps because of a final comma or an unset variable"
    elif "," in text:
        cause = "has a comma, so split it into a list"
    elif (found := KEY.fullmatch(text)) is None:
        cause = "has a character that base64 does not use, or one in the wrong place"
    elif len(found["digits"]) != KEY_DIGITS:
        cause = f"has {len(found['digits'])} characters without its padding, not {KEY_DIGITS}"
    else:
        return base64.b64decode(found["digits"].replace("-", "+").replace("_", "/") + "=")
    raise OptionError(f"{name} {cause}: a key must be 32 bytes in base64, as Fernet.generate_key() makes them")


def _derive(secret: bytes, purpose: str, length: int = 32) -> bytes:
    try:
        from cryptography.hazmat.primitives.hashes import SHA256
        from cryptography.hazmat.primitives.kdf.hkdf import HKDF
    except ImportError as error:
        raise NotConfigured(f"encryption_keys needs another package: {install_command('encryption')}") from error
    return HKDF(SHA256(), length, salt=None, info=f"sqlqueue {purpose}".encode()).derive(secret)


def _cipher(secret: bytes) -> Any:
    from cryptography.fernet import Fernet

    return Fernet(base64.urlsafe_b64encode(_derive(secret, "arguments")))
