"""A MkDocs hook that makes the links and anchors of the manual work in the site as they do on GitHub.

MkDocs knows only the files in docs/. Each file outside it that the manual links to, directly or through
another such file, is added below `repository/`. Markdown is rendered, other text is shown as a listing, and a
folder as a list of its files. A link to a missing file is left as it is, so that MkDocs reports it.
"""

from __future__ import annotations

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[1]
DOCS = ROOT / "docs"
OUTSIDE = "repository/"
PICTURES = {".gif", ".jpg", ".png", ".svg"}

_CODE_OR_LINK = re.compile(r"^```.*?^```$|\]\((?P<path>[^)#:\s]+)(?=[#)])", re.DOTALL | re.MULTILINE)
"""Matches a code block, to skip it, or the path of a relative link without its anchor."""
_FENCE_WITH_WORDS = re.compile(r"^(```\w+) .*", re.MULTILINE)
"""The tests' words after a block's language, such as `up`. With them, MkDocs would not see a code block."""


def on_config(config: MkDocsConfig) -> None:
    config.mdx_configs.setdefault("toc", {})["slugify"] = github_anchor


def on_files(files: Files, config: MkDocsConfig) -> Files:
    waiting = [(DOCS / file.src_uri, file.content_string) for file in files.documentation_pages()]
    while waiting:
        source, markdown = waiting.pop()
        for match in _CODE_OR_LINK.finditer(markdown):
            target = _target(match, source)
            if target is None or target.is_relative_to(DOCS) or _uri(target) in files.src_uris:
                continue
            if target.suffix in PICTURES:
                files.append(File.generated(config, _uri(target), abs_src_path=str(target)))
            else:
                content = _as_markdown(target)
                files.append(File.generated(config, _uri(target), content=content))
                waiting.append((ROOT / _uri(target).removeprefix(OUTSIDE), content))
    return files


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    uri = page.file.src_uri
    source = ROOT / uri.removeprefix(OUTSIDE) if uri.startswith(OUTSIDE) else DOCS / uri

    def in_site(match: re.Match[str]) -> str:
        target = _target(match, source)
        return "](" + posixpath.relpath(_uri(target), posixpath.dirname(uri) or ".") if target else match[0]

    return _FENCE_WITH_WORDS.sub(r"\1", _CODE_OR_LINK.sub(in_site, markdown))


def github_anchor(heading: str, separator: str = "-") -> str:
    """The anchor of a heading on GitHub, which keeps accents and does not merge repeated hyphens."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)


def _target(match: re.Match[str], source: Path) -> Path | None:
    """The file or folder of the repository that a link in `source` leads to, if there is one."""
    if not match["path"]:
        return None
    target = (source.parent / match["path"]).resolve()
    return target if target.exists() and target.is_relative_to(ROOT) else None


def _uri(path: Path) -> str:
    if path.is_relative_to(DOCS):
        return path.relative_to(DOCS).as_posix()
    suffix = "" if path.suffix in {".md", *PICTURES} else ".md"
    return OUTSIDE + path.relative_to(ROOT).as_posix() + suffix


def _as_markdown(path: Path) -> str:
    if path.suffix == ".md":
        return path.read_text(encoding="utf-8")
    title = f"# `{path.relative_to(ROOT).as_posix()}`\n\n"
    if path.is_dir():
        names = sorted(file.name for file in path.iterdir() if not file.name.startswith((".", "__pycache__")))
        return title + "".join(f"- [`{name}`]({path.name}/{name})\n" for name in names)
    return f"{title}```text\n{path.read_text(encoding='utf-8').rstrip()}\n```\n"
