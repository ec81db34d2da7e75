"""A large body is not copied for each column or check."""

import contextlib
import re

import pytest

from cluster import fetch

MB = 1024 * 1024
BODY = f"""(SELECT '"' || repeat('x', {15 * MB - 1024} + 0 * pg_backend_pid()) || '"')"""  # no constant
BYTES = f"convert_to({BODY}, 'UTF8')"
CALLS = [
    f"outbox_add('e', 'k', {BODY})",
    f"outbox_add('e', 'k', {BODY}::jsonb, message_id => 'twice')",
    f"outbox_add('e', 'k', {BODY}, content_type => 'text/plain; charset=utf-8', reply_to => 'q',"
    """ headers => '{"a": [1]}', priority => 1)""",
    f"outbox_add_bytes('e', 'k', {BYTES})",
    f"""outbox_add_raw('e', 'k', {BYTES}, headers => '{{"a": 1}}')""",
    f"outbox_add_many('e', 'k', ARRAY[{BODY}::jsonb], message_ids => '{{many}}')",
    f"schedule_in('1 h', 'e', 'k', {BODY}, via => 'ladder')",
    f"pipeline_start('p', {BODY}::jsonb)",
    f"claim_check_decode(acemq.claim_check_encode({BYTES}))",
    f"idempotency_begin('k', {BODY})",
]


def peak(session):
    with open(f"/proc/{session.info.backend_pid}/status", encoding="ascii") as status:
        return int(re.search(r"VmHWM:\s*(\d+)", status.read())[1]) * 1024


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("call", [CALLS[0]] + [pytest.param(call, marks=pytest.mark.long_only) for call in CALLS[1:]],
                         ids=lambda call: call.split("(")[0])
@pytest.mark.sampled
def test_a_new_session_needs_a_few_copies_of_a_body(offline, call):
    if offline.cluster.sanitized:
        pytest.skip("AddressSanitizer keeps freed memory")
    offline.sql("SELECT acemq.declare_pipeline('p', '{a,b}')")
    with contextlib.closing(offline.connect()) as session:
        before = peak(session)
        for _ in range(2):
            fetch(session, f"SELECT acemq.{call} IS NULL")
        assert peak(session) - before < (20 if "jsonb" in call else 15) * 15 * MB  # jsonb is parsed and rendered
