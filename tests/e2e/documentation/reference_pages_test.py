"""Checks that the generated pages of docs/reference describe the current programs."""

import pytest

from tests.e2e.documentation.reference_pages import PAGES, path_of, stale_message


@pytest.mark.parametrize("name", PAGES)
def test_page_is_up_to_date(programs, name):
    assert path_of(name).read_text() == PAGES[name](programs), stale_message(name)
