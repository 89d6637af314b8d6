"""Finds out what a query refers to, from DuckDB's tokens. Comments have no effect.

DuckDB gives a syntax tree only for a plain SELECT, but a query may also be a PIVOT or several statements.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Literal, NamedTuple

import duckdb

from gateway.tables.database import connect


class _Token(NamedTuple):
    kind: Literal["name", "string", "other"]
    text: str
    """Without quotes. Names are in lower case."""


_OPEN = _Token("other", "(")
_BEFORE_EXPRESSIONS = ("select", "where", "and", "or", "not", "by", "on", "when", "then", "else", "having")
"""A parenthesis after these keywords is not a call."""
_PIVOTS = ("pivot", "unpivot", "pivot_wider", "pivot_longer")
_BEFORE_TABLES = ("from", "join", "describe", "desc", "summarize", "show", "table", "query_table", *_PIVOTS)
_BEFORE_COLUMNS = ("select", "where", "by")
_AFTER_LISTS = ("from", "where", "group", "having", "order", "limit", ";")
_BEFORE_ITEMS = ("select", "distinct", "by", ",", ".")
_ARITHMETIC = ("*", "/", "//", "+", "-", "<", "<=", ">", ">=", "between")
_EQUALITY = ("=", "==", "!=", "<>", "in")
_CHOOSING = ("case", "if", "nullif", "least", "greatest")
_CALENDAR_PARTS = re.compile(
    r"hour|(iso)?(day|week|month|quarter|year|dow)(of\w+|name|day|week)?|date|last_day|strftime"
)
"""The functions that give a part of a time, and the parts that `extract` takes."""
_ROUNDING = ("date_trunc", "datetrunc", "time_bucket")
_WHOLE_DAYS = re.compile(r"\b(day|week|month|quarter|year)s?\b", re.IGNORECASE)
_LOCAL_TYPES = ("date", "time", "timestamp", "datetime")
_OPERATOR_FUNCTIONS = ("add", "subtract", "multiply", "divide", "fdiv")


class QueryUsage:
    """The names, string constants and function calls of a query."""

    def __init__(self, query: str) -> None:
        self.query = query
        self._tokens = list(_tokens(query))
        self.names = {token.text for token in self._tokens if token.kind == "name"}
        self.strings = {token.text for token in self._tokens if token.kind == "string"}
        self.first = self._tokens[0].text if self._tokens else ""

    def reads_from(self, table: str) -> bool:
        """Whether the name stands in the place of a table. `source` is also a common name for a column.

        >>> [QueryUsage(f"select a, source from {each}").reads_from("source") for each in ("t", "t, source")]
        [False, True]
        """
        return bool(list(self._places_of(table))) and not self._binds_without_tables()

    def source_tables(self) -> list[str]:
        """Each NAME of a table `source.NAME`, and the empty name if the query reads `source` itself."""
        return sorted({self._name_after_dot(at) for at in self._places_of("source")})

    def adds_up(self) -> bool:
        """Whether the query has a count or a sum that a repeated row would change."""
        totals = ("count", "count_star", "count_if", "countif", "sum", "fsum")
        return any(name in totals and first.text != "distinct" for name, first in self._calls())

    def reads_calendar(self) -> bool:
        """Whether the result may depend on the session's time zone, because it takes hours or days of times.

        >>> [QueryUsage(f"select {term}").reads_calendar() for term in ("hour(t)", "t::date", "max(t)")]
        [True, True, False]
        """
        if "zone" in self.names or self.calls("timezone"):  # the query chooses its own
            return False
        for name, first in self._calls():
            part = first.text.lower() if name in ("extract", "date_part", "datepart") else name
            if _CALENDAR_PARTS.fullmatch(part):
                return True
            if name in _ROUNDING and any(map(_WHOLE_DAYS.search, self.names | self.strings)):
                return True
        return any(
            token.kind == "name"
            and token.text in _LOCAL_TYPES
            and before.kind != "string"
            and (sign.text == "::" or (sign.text == "as" and self.calls("cast")))
            for before, sign, token in self._triples()
        )

    def _name_after_dot(self, at: int) -> str:
        match self._tokens[at + 1 : at + 3]:
            case [_Token("other", "."), name]:
                return name.text
        return ""

    def _places_of(self, table: str) -> Iterator[int]:
        """The numbers of the tokens that have this name in the place of a table."""
        in_from = [False]  # for the query and each open parenthesis: whether it is in a FROM clause
        previous = ""
        for at, (_, text) in enumerate(self._tokens):
            continues_table_list = previous == "," and in_from[-1]
            expects_table = previous in _BEFORE_TABLES or continues_table_list
            if text == table and expects_table:
                yield at
            if text == "(":
                in_from.append(False)
                continue
            if text == ")":
                in_from.pop()
                if not in_from:  # the parentheses are unbalanced
                    in_from.append(False)
            elif text in ("from", *_BEFORE_COLUMNS):
                in_from[-1] = text == "from"
            previous = text

    def creates(self, table: str) -> bool:
        pairs = set(pairwise(token.text for token in self._tokens))
        return "create" in self.names and bool(pairs & {("table", table), ("view", table)})

    def needs_table(self, table: str) -> bool:
        """Whether the query may read a table, as opposed to having a column or an alias of that name."""
        if table in {string.lower() for string in self.strings}:  # as in a query of the catalog
            return True
        names = set(self.names)
        if names & {"query", "query_table"}:  # these functions take SQL as a string
            names.update(*(QueryUsage(string).names for string in sorted(self.strings)))
        return table in names and not self._binds_without_tables()

    def refers_to(self, column: str) -> bool:
        """Whether the query has this name, other than to define an alias."""
        pairs = pairwise(self._tokens)
        return any(token == _Token("name", column) and previous.text != "as" for previous, token in pairs)

    def excludes(self, column: str, values: list[str]) -> bool:
        """Whether a simple query has the condition `column = 'text'`, with a text that is not in `values`."""
        texts = [token.text for token in self._tokens]
        if texts.count("from") != 1 or self.names & {"or", "case", "filter", "join", "if", "not"}:
            return False
        comparisons = (["where", column, "="], ["and", column, "="])
        for at, token in enumerate(self._tokens):
            preceding_texts = texts[at - 3 : at]
            if token.kind == "string" and preceding_texts in comparisons:
                return "where" in texts[:at] and token.text not in values
        return False

    def groups_by(self, column: str) -> bool:
        """Whether the query is one SELECT in which each aggregate takes a single value of the column.

        >>> [QueryUsage(f"select a, b, sum(c) from t group by {by}").groups_by("a") for by in ("1, 2", "b")]
        [True, False]
        """
        if sum(token.text == "select" for token in self._tokens) != 1 or self.names & {"over", "join"}:
            return False
        selected = self._items_after("select")
        for item in self._items_after("group", "by"):
            if item == [column]:
                return True
            for number, expression in enumerate(selected, 1):
                if item in (["all"], [str(number)]) and expression[:2] in ([column], [column, "as"]):
                    return True
        return False

    def _items_after(self, *keywords: str) -> list[list[str]]:
        """The tokens of each item in a clause's list. Commas in parentheses separate no items."""
        texts = ["'" if token.kind == "string" else token.text for token in self._tokens]
        ends = (at for at in range(len(texts)) if tuple(texts[max(at - len(keywords), 0) : at]) == keywords)
        items: list[list[str]] = [[]]
        depth = 0
        for text in texts[next(ends, len(texts)) :]:
            if depth == 0 and text in _AFTER_LISTS:
                break
            depth += (text == "(") - (text == ")")
            if depth == 0 and text == ",":
                items.append([])
            else:
                items[-1].append(text)
        return items

    def compared_with(self, column: str) -> tuple[str, ...]:
        """The strings to which the query compares a column for equality.

        >>> QueryUsage("select 'a' from t where kind = 'b' or kind not in ('c', 'd')").compared_with("kind")
        ('b', 'c', 'd')
        """
        strings = []
        follows_column = False
        for previous, token in pairwise(self._tokens):
            if previous == _Token("name", column):
                follows_column = token.text in ("=", "==", "!=", "<>", "not", "in")
            elif follows_column and token.kind == "string":
                strings.append(token.text)
            elif token.text not in ("in", "(", ","):
                follows_column = False
        return tuple(strings)

    def has_arithmetic(self) -> bool:
        """Whether the query computes with numbers, or compares their size.

        >>> [QueryUsage(f"select {each}").has_arithmetic() for each in ("2 * a", "count(*)", "t > '2024'")]
        [True, False, False]
        """
        for before, token, after in self._triples():
            is_time = after.kind == "string" or after.text in ("interval", "now", "timestamp", "date")
            # At the start of an expression, `*` means all columns and `-` is a sign.
            starts_expression = before.text in ("(", *_BEFORE_ITEMS)
            if token.text in _ARITHMETIC and not starts_expression and not is_time:
                return True
        return False

    def may_test_or_scale(self, column: str) -> bool:
        """Like `has_arithmetic`, but functions and any comparison of this column count too."""
        if self.has_arithmetic() or self.names & {*_CHOOSING, *_OPERATOR_FUNCTIONS}:
            return True
        return any(
            (one.text == column and other.text in (*_EQUALITY, *_ARITHMETIC, "not"))
            or (one.text in _EQUALITY and other.text == column)
            for one, other in pairwise(self._tokens)
        )

    def may_select_all(self) -> bool:
        """Whether the query may read columns that it does not name. `count(*)` reads none."""
        has_star = any(token.text == "*" and previous != _OPEN for previous, token in pairwise(self._tokens))
        return has_star or "select" not in self.names or self.calls("columns")

    def fails_to_bind(self, connection: duckdb.DuckDBPyConnection) -> bool:
        """Whether the query has an unknown name. False for several statements, which would have to be run."""
        if len(connection.extract_statements(self.query)) > 1:
            return False
        try:
            connection.sql(self.query)
        except duckdb.BinderException:
            return True
        return False

    def computes_with(self, column: str) -> bool:
        """Whether the arguments of some function start with this column."""
        return any(first == _Token("name", column) for _, first in self._calls())

    def calls(self, function: str) -> bool:
        return any(name == function for name, _ in self._calls())

    def _calls(self) -> Iterator[tuple[str, _Token]]:
        """Each function's name and the first token after its parenthesis."""
        for token, following, first_argument in self._triples():
            if token.kind == "name" and following == _OPEN and token.text not in _BEFORE_EXPRESSIONS:
                yield token.text, first_argument

    def _triples(self) -> Iterator[tuple[_Token, _Token, _Token]]:
        """Each run of three consecutive tokens."""
        return zip(self._tokens, self._tokens[1:], self._tokens[2:], strict=False)

    def _binds_without_tables(self) -> bool:
        with connect() as connection:
            try:
                statements = connection.extract_statements(self.query)
                if [statement.type for statement in statements] != [duckdb.StatementType.SELECT]:
                    return False  # binding the last statement would execute the others
                connection.sql(self.query)
            except duckdb.Error:
                return False
        return True


def without_comments(query: str) -> str:
    """Replace each comment by a space. DuckDB cannot build on a query that has one after its semicolon."""
    return "".join(" " if kind == "comment" else text for kind, text in _raw_tokens(query))


def _raw_tokens(query: str) -> Iterator[tuple[str, str]]:
    """The kind of each token, and its text with the blanks after it."""
    data = query.encode()  # the tokens' offsets count bytes
    tokens = duckdb.tokenize(query)
    starts = [start for start, _ in tokens]
    spans = pairwise([*starts, len(data)])
    for (start, end), (_, kind) in zip(spans, tokens, strict=True):
        yield kind.name, data[start:end].decode()


def _tokens(query: str) -> Iterator[_Token]:
    for kind, text in _raw_tokens(query):
        if kind in ("identifier", "keyword"):
            yield _Token("name", text.strip().strip('"').lower())
        elif kind == "string_const":
            yield _Token("string", _unquoted(text.strip()))
        elif kind != "comment":
            yield _Token("other", text.strip())


def _unquoted(literal: str) -> str:
    """The content of a string constant.

    >>> [_unquoted(each) for each in ("'it''s'", "E'a'", "$x$a'b$x$")]
    ["it's", 'a', "a'b"]
    """
    if literal.startswith("$"):
        tag_length = literal.find("$", 1) + 1
        return literal[tag_length:-tag_length]
    _, _, after_opening_quote = literal.partition("'")
    return after_opening_quote[:-1].replace("''", "'")
