"""An idle stream reader subscribes again, so that a subscription that has gone mute does not stall it."""

import pytest

from consuming import await_consumer, calls, consumer
from doctor import await_clean_doctor
from receiving import await_numbers, eventually
from streaming import append, declare, read

# The broker's channel forgets its readers of the stream, and tells nobody.
MUTE = """[sys:replace_state(Channel, fun(State) -> Forget = fun
              Forget(Term) when is_tuple(Term), element(1, Term) =:= stream_client ->
                  list_to_tuple([case Field of #{<<"acemq-q">> := _} -> #{}; _ -> Field end
                                 || Field <- tuple_to_list(Term)]);
              Forget(Term) when is_tuple(Term) -> list_to_tuple([Forget(Field) || Field <- tuple_to_list(Term)]);
              Forget(Term) when is_map(Term) -> maps:map(fun(_, Value) -> Forget(Value) end, Term);
              Forget(Term) -> Term end, Forget(State) end)
           || Channel <- rabbit_channel:list_local(),
              rabbit_channel:info(Channel, [vhost]) =:= [{vhost, <<"%s">>}]], ok"""


@pytest.mark.long_only
def test_a_mute_subscription_is_replaced(db):
    declare(db)
    append(db, [1, 2])
    read(db)
    await_consumer(db, state="consuming", stream_position=1, in_flight=0)
    db.vhost.broker.eval(MUTE % db.vhost.name)
    append(db, [3, 4])
    assert await_numbers(db, 4) == [1, 2, 3, 4] and calls(db) == 4
    after = await_consumer(db, state="consuming", stream_position=3, duplicates=0)
    assert after["last_error"] is None
    await_clean_doctor(db)


@pytest.mark.long_only
@pytest.mark.parametrize("start, expected", [("first", [1, 2]), ("next", [2])])
def test_subscribing_again_changes_nothing(db, start, expected):
    declare(db)
    append(db, [1])
    read(db, stream_offset=start)
    await_clean_doctor(db, idle=25)
    append(db, [2])
    eventually(lambda: consumer(db)["stream_position"] == 1)
    assert await_numbers(db, len(expected)) == expected and calls(db) == len(expected)
