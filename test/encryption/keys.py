"""Key files, and frames made and read by an AES-GCM that is not ours."""

import base64
import os

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

KEY = bytes(range(32))
ENCRYPTED = "application/vnd.acemq.encrypted"


def line(ring, key_id, key=KEY):
    return f"{ring} {key_id} {base64.b64encode(key).decode()}\n"


def write_keys(cluster, content):
    """Replace the cluster's key file in one step; its path."""
    path, new = os.path.join(cluster.directory, "keys"), cluster.secret_file("keys.new", "")
    with open(new, "wb") as file:
        file.write(content if isinstance(content, bytes) else content.encode())
    os.rename(new, path)
    return path


def seal(key_id, plaintext, key=KEY):
    header = bytes([0xAE, 1, len(key_id.encode())]) + key_id.encode()
    nonce = os.urandom(12)
    return header + nonce + AESGCM(key).encrypt(nonce, plaintext, header)


def unseal(frame, key=KEY):
    """The key id and the plaintext."""
    assert frame[:2] == b"\xae\x01"
    end = 3 + frame[2]
    return frame[3:end].decode(), AESGCM(key).decrypt(frame[end:end + 12], frame[end + 12:], frame[:end])
