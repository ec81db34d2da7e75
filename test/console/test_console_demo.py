"""dev/demo --console has what it promises, and ends at Ctrl-C."""

import pathlib
import signal
import subprocess
import sys

import pytest
from playwright.sync_api import expect

from browser import opened
from clicking import card, go, refresh_until, row

STORY = pathlib.Path(__file__).parents[2] / "dev/lib/demo_console.py"


@pytest.mark.long_only
def test_the_demo(browser):
    """The story starts its own servers, with one database on each install."""
    with subprocess.Popen([sys.executable, STORY], stdout=subprocess.PIPE, text=True) as demo:
        try:
            link = next(line.strip() for line in demo.stdout if "#token=" in line)
            with opened(browser, link) as page:
                expect(card(page, "shop")).to_contain_text("extension")
                expect(card(page, "ledger")).to_contain_text("plain SQL install")
                go(page, "letters")
                expect(row(page, "45,00")).to_contain_text("holds 1 key")
                expect(row(card(page, "shop"), "no rate for").locator(".count")).to_have_text("14")
                go(page, "find?id=order-1001")
                refresh_until(page, row(page, "ledger").filter(has_text="handled"))
        finally:
            demo.send_signal(signal.SIGINT)
        assert demo.wait(60) == 128 + signal.SIGINT
