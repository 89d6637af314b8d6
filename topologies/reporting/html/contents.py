"""Makes a page's table of contents from its sections, so that a template need not list them twice."""

from __future__ import annotations

import re
from itertools import count

from markupsafe import Markup

_SECTION = re.compile(r"<section(?P<attributes>[^>]*)>\s*<h2>(?P<title>.*?)</h2>")


def with_contents(body: str) -> Markup:
    """Put links to all sections before `body`, which is HTML. A section without an id gets one."""
    links, numbers = [], count(1)

    def link(section: re.Match[str]) -> str:
        given = re.search(r' id="([^"]+)"', section["attributes"])
        anchor = given[1] if given else f"section-{next(numbers)}"
        links.append(f'<li><a href="#{anchor}">{section["title"]}</a></li>')
        return section[0] if given else section[0].replace("<section", f'<section id="{anchor}"', 1)

    body = _SECTION.sub(link, body)
    return Markup(f'<nav aria-label="Contents"><b>Contents</b><ul>{"".join(links)}</ul></nav>\n{body}')
