"""Fixtures that build on the `node` of a file or a class."""

import contextlib

import pytest

from tests.harness.page import NGINX, proxy_below_path
from tests.server.http.pages import ConsolePage


@pytest.fixture
def admin(node):
    """The key of the administrator."""
    return node.cluster.admin.key


@pytest.fixture
def cleanup(node):
    """An ExitStack that is closed after the test, so that a shared node is left undisturbed."""
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture(scope="class")
def browser(node):
    """The tests of a class share a browser, which is behind nginx if that is installed."""
    with contextlib.closing(ConsolePage(node, proxy_below_path(node) if NGINX else None)) as page:
        yield page


@pytest.fixture
def page(browser):
    """The browser with a desktop's window. An error in the page fails the test."""
    browser.resize(1280, 800)
    yield browser
    assert browser.run("window.spy?.errors.splice(0) || []") == []
