"""encrypt(), decrypt(), key_id() and the key file."""

import base64
import os
import random

import psycopg2
import pytest

from consuming import call, role
from failures import error_of
from keys import KEY, line, seal, unseal, write_keys
from managed import plain_database

VECTORS = [  # as the AceMQ libraries publish them
    ("2026-01", b"hello", "ae0107323032362d3031000102030405060708090a0b2f67ba77aa632797b83b1f88ef1394bb9ff6e85641"),
    ("2026-01", b"hello", "ae0107323032362d303175345ecc4a26ac55fcb992696364875909f4a91111aa73a811e509a7fedf911916"),
    ("orders-2026-09", b'{"order_id":"A-1"}', "ae010e6f72646572732d323032362d3039a0a1a2a3a4a5a6a7a8a9aaab9d3a135f21ae"
     "70e00b01a5e9253bedef52d1a7f3e61950b1d99f4bb3fb7c19e71b17"),
    ("orders-2026-09", b'{"order_id":"J-1"}', "ae010e6f72646572732d323032362d303919ea839e3a2b7c20d82fd4f62a81bb255c81"
     "8caeca7a5dbdd366fbf89a155e51df800dd29599b10dc15628d69c74")]
HELLO = bytes.fromhex(VECTORS[0][2])
NO_FRAMES = [b"", HELLO[:20], HELLO[:25], b'{"a plain": "body of more than 32 bytes"}', *map(bytes.fromhex, [
    "ae0203616263", "ae0100", "ae010961", "ae0100" + "00" * 40,
    "010007323032362d30311abb60483ecd9b10f2817d6bbc6716a5813db519e5fe797c96d6c725baf9ddbbe6"])]
RING = "postgres"


@pytest.fixture
def db(cluster):
    path = write_keys(cluster, line(RING, "2026-01") + line(RING, "2026-02") + line(RING, "orders-2026-09"))
    with cluster.database("frames", {"acemq.key_file": path}) as database:
        yield database


def failure(db, function, *arguments):
    error = error_of(call, db, function, *arguments, with_hint=True)
    return error.pgcode, error.diag.message_primary


def encrypt(db, plaintext, ring=RING):
    return bytes(call(db, "encrypt", ring, plaintext))


def test_the_published_vectors(db):
    for key_id, plaintext, frame in VECTORS:
        frame = bytes.fromhex(frame)
        assert (call(db, "key_id", frame), bytes(call(db, "decrypt", frame))) == (key_id, plaintext)


def test_the_published_failures(db):
    for body in NO_FRAMES:
        assert failure(db, "decrypt", body)[0] == "AQ010" and call(db, "key_id", body) is None
    assert failure(db, "decrypt", HELLO.replace(b"2026-01", b"2026-02"))[0] == "AQ010"
    altered = {failure(db, "decrypt", HELLO[:at] + bytes([HELLO[at] ^ 1]) + HELLO[at + 1:]) for at in (10, 22, 42)}
    assert altered == {failure(db, "decrypt", seal("2026-01", b"hello", bytes(32)))}


def test_another_implementation_agrees(db):
    chance = random.Random(52)
    for _ in range(60):
        key, plaintext = chance.randbytes(chance.choice([16, 24, 32])), chance.randbytes(
            chance.choice([0, 1, 15, 16, 17, 300, 70000]))
        key_id = chance.choice(["k", "é#€", "x" * 255])
        write_keys(db.cluster, line(RING, key_id, key) + line(RING, "older"))
        frame = encrypt(db, plaintext)
        assert unseal(frame, key) == (key_id, plaintext) and frame != encrypt(db, plaintext)
        assert call(db, "key_id", frame) == key_id
        assert bytes(call(db, "decrypt", seal(key_id, plaintext, key))) == plaintext


def test_no_damaged_frame_decrypts(db):
    frame = seal("2026-01", b"a secret")
    damaged = [frame[:end] for end in range(len(frame))] + [frame + b"\0", frame[1:]]
    damaged += [frame[:at] + bytes([frame[at] ^ 1 << bit]) + frame[at + 1:]
                for at in range(len(frame)) for bit in range(8)]
    for body in damaged:
        code, message = failure(db, "decrypt", body)
        assert code == "AQ010" and "secret" not in message
        key_id = call(db, "key_id", body)
        assert key_id is None or body[2:].startswith(bytes([len(key_id.encode())]) + key_id.encode())


def test_a_ring_needs_the_privileges_of_its_role(db):
    with role(db) as ring, role(db) as other, role(db, "stores") as user:
        write_keys(db.cluster, line(other, "k", bytes(32)) + line(ring, "k") + line("gone", "g"))
        assert [failure(db, "encrypt", name, b"")[0] for name in ("gone", RING, None)] == ["42704", "42704", "22004"]
        assert failure(db, "encrypt", ring, None)[0] == failure(db, "decrypt", None)[0] == "22004"
        for setup, allowed in ((f"GRANT {other} TO {user}", False), (f"GRANT {ring} TO {user}", True),
                               (f"REVOKE {ring} FROM {user}; ALTER ROLE {user} NOINHERIT; GRANT {ring} TO {user}",
                                False)):
            db.sql(f"RESET ROLE; {setup}; SET ROLE {user}")
            if allowed:
                assert unseal(encrypt(db, b"x", ring)) == ("k", b"x")
                assert bytes(call(db, "decrypt", seal("k", b"x"))) == b"x"
            else:
                assert failure(db, "encrypt", ring, b"x")[0] == "42501"
                assert failure(db, "decrypt", seal("k", b"x"))[0] == "AQ010"
        assert failure(db, "decrypt", seal("g", b"x"))[0] == "AQ010"
        for statement in ("SHOW acemq.key_file", "SET acemq.key_file = 'mine'"):
            with pytest.raises(psycopg2.errors.InsufficientPrivilege):
                db.sql(statement)


@pytest.mark.long_only
def test_key_files_as_people_write_them(db):
    chance = random.Random(52)

    def blanks(least=0):
        return "".join(chance.choices(" \t", k=chance.randint(least, 3)))

    for _ in range(150):
        keys = [(f"id{n}", chance.randbytes(chance.choice([16, 24, 32]))) for n in range(chance.randint(1, 3))]
        lines = [blanks() + blanks(1).join(line(RING, *key).split()) + blanks() + chance.choice(["", " # new"])
                 for key in keys]
        for _ in range(chance.randrange(4)):
            lines.insert(chance.randint(0, len(lines)), blanks() + chance.choice(["", "#", "# é a b c d"]))
        end, begin = chance.choice(["\n", "\r\n", "\r"]), chance.choice(["", "\ufeff"])
        write_keys(db.cluster, begin + end.join(lines) + chance.choice(["", end]))
        assert unseal(encrypt(db, b"x"), keys[0][1]) == ("id0", b"x")
        assert bytes(call(db, "decrypt", seal(keys[-1][0], b"x", keys[-1][1]))) == b"x"

        secret = base64.b64encode(b"\xfb\xff" + chance.randbytes(30)).decode()
        number = chance.randint(1, len(lines) + 1)
        lines.insert(number - 1, chance.choice([
            secret, f"{RING} {secret}", f"{RING} a b {secret}", f"{RING} {secret} id", f"{RING} id {secret[:-1]}",
            f"{RING} id {secret[4:]}", f"{RING} id AAAA{secret}", f"{RING} id {secret.replace('+', '-')}",
            f'{RING} id "{secret}"', f"{RING} {'i' * 256} {secret}", f"{RING} id {KEY.hex()}"]))
        write_keys(db.cluster, begin + end.join(lines))
        mark = db.cluster.log_mark()
        code, message = failure(db, "encrypt", RING, b"x")
        assert code == "AQ011" and f"line {number} " in message
        assert secret[8:20] not in message + db.cluster.log_since(mark)


def test_a_damaged_key_file_gives_a_valid_frame_or_an_error(db):
    chance = random.Random(52)
    whole = (line(RING, "a") + line(RING, "b")).encode()
    outcomes = set()
    for at in range(len(whole)):
        for content in (whole[:at], whole[:at] + chance.randbytes(1) + whole[at + 1:]):
            write_keys(db.cluster, content)
            try:
                outcomes.add(bytes(db.value("SELECT acemq.decrypt(acemq.encrypt(%s, 'x'))", (RING,))))
            except psycopg2.Error as error:
                outcomes.add(error.pgcode)
                assert "AAEC" not in str(error)
    assert outcomes == {b"x", "AQ011"}


def test_files_that_cannot_be_used(db):
    def problem():
        assert failure(db, "encrypt", RING, b"") == failure(db, "decrypt", HELLO)
        code, message = failure(db, "decrypt", HELLO)
        assert code == "AQ011"
        return message

    for content, cause in ((line(RING, "k").encode("utf-16"), "UTF-16"), ("# none\n", "no keys"), ("", "no keys"),
                           (line(RING, "é").encode("latin1"), "line 1 is not UTF-8"), ("#" * 300000, "larger")):
        path = write_keys(db.cluster, content)
        assert cause in problem()
    os.chmod(write_keys(db.cluster, line(RING, "k")), 0o640)
    assert "others cannot read" in problem()
    os.remove(path)
    assert "No such file" in problem()
    db.sql("SET acemq.key_file = ''")
    assert "not set" in problem()


def test_names_in_another_encoding(cluster):
    path = write_keys(cluster, line("é", "clé"))
    with cluster.encoded_database("frames_latin", "LATIN1") as cursor:
        cursor.execute('CREATE ROLE "é"; SET acemq.key_file = %s', (path,))
        cursor.execute("SELECT f, acemq.key_id(f), acemq.decrypt(f) FROM acemq.encrypt('é', 'x') f")
        frame, key_id, plaintext = cursor.fetchone()
        cursor.execute('DROP ROLE "é"')
    assert unseal(bytes(frame)) == (key_id, bytes(plaintext)) == ("clé", b"x")


@pytest.mark.plain_only("it tests what the plain install has instead")
def test_the_plain_install_reads_only_key_ids(cluster):
    with plain_database(cluster, "frames_plain") as db:
        assert failure(db, "encrypt", RING, b"")[0] == failure(db, "decrypt", HELLO)[0] == "0A000"
        assert [call(db, "key_id", body) for body in (HELLO, *NO_FRAMES)] == ["2026-01"] + [None] * len(NO_FRAMES)
