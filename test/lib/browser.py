"""Debian's Chromium, driven by Playwright.

May depend on: nothing of ours.
"""

import contextlib
import os
import shutil

from playwright.sync_api import expect, sync_playwright

WAIT_MS = 60_000
# Chromium would otherwise call its makers' hosts.  Playwright gives it a new, empty profile.
FLAGS = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]


@contextlib.contextmanager
def chromium():
    """A headless browser.  ACEMQ_CHROMIUM can name its program."""
    program = shutil.which(os.environ.get("ACEMQ_CHROMIUM", "chromium"))
    assert program, "this needs the package chromium, which dev/test console installs"
    expect.set_options(timeout=WAIT_MS)
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=program, args=FLAGS, chromium_sandbox=False)


@contextlib.contextmanager
def opened(browser, link, **options):
    """A tab at this link.  It is an error if a script throws, or breaks the content security policy."""
    faults = []
    with browser.new_context(**{"viewport": {"width": 1200, "height": 800}, **options}) as context:
        context.set_default_timeout(WAIT_MS)
        page = context.new_page()
        page.on("pageerror", faults.append)
        page.on("console", lambda line: faults.append(line.text) if "Content Security Policy" in line.text else None)
        page.goto(link)
        try:
            yield page
        except BaseException:
            print(faults, page.locator("body").inner_text(timeout=5000))
            raise
    assert not faults
