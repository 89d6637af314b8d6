"""Loopback stand-ins for Discord, Slack and ntfy, which enforce their documented rules for webhooks.

Each records what its users would see, and whom a message would notify. The sources are Discord's "Execute
Webhook", "Allowed Mentions" and "Rate Limits", Slack's "Formatting text" and ntfy's "Publishing".
"""

from __future__ import annotations

import json
import re
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread
from urllib.parse import parse_qsl, urlsplit


class Refused(Exception):
    """The service answers 400."""


def discord(headers, query, body):
    message = json.loads(body)
    content = message.get("content", "")
    if headers["Content-Type"] != "application/json" or not 0 < len(content.encode("utf-16-le")) <= 2 * 2000:
        raise Refused
    # Without `allowed_mentions`, a webhook can mention anybody. A backslash does not prevent that.
    allowed = message.get("allowed_mentions", {"parse": ["everyone", "users", "roles"]}).get("parse", [])
    patterns = {"everyone": r"@everyone|@here", "users": r"<@!?\d+>", "roles": r"<@&\d+>"}
    notified = [mention for name in allowed for mention in re.findall(patterns[name], content)]
    # Markup is interpreted, and so disappears, unless it is escaped.
    return re.sub(r"\\([^\w\s]|_)|[*_~`|\[\]<]", lambda markup: markup[1] or "", content), notified


def slack(headers, query, body):
    message = json.loads(body)
    text = message.get("text", "")
    if not text:
        raise Refused
    notified = re.findall(r"<[!@][^>]*>", text)
    if message.get("link_names") or message.get("parse") == "full":
        notified += re.findall(r"@\w+", text)
    text = re.sub(r"<[^>]*>", "", text)
    if message.get("mrkdwn", True):
        text = re.sub(r"[*_~`]", "", text)
    return text.replace("&lt;", "<").replace("&gt;", ">").replace("&amp;", "&"), notified


def ntfy(headers, query, body):
    """A topic shows the body as it is, even JSON, unless a template is given. Headers win over the query."""
    text = body.decode()
    if (headers["X-Template"] or query.get("tpl")) in ("yes", "1"):
        if len(body) >= 32 * 1024:
            raise Refused
        fields = json.loads(body)
        template = headers["X-Message"] or query["m"]
        text = re.sub(r"\{\{\.(\w+)}}", lambda name: fields.get(name[1], "<no value>"), template)
    if len(text.encode()) > 4096:
        raise Refused
    return text, []


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        server = self.server
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if server.retry_after is not None:
            self.send_response(429)
            if server.retry_after:
                self.send_header("Retry-After", server.retry_after)
        else:
            try:
                shown, notified = server.rules(self.headers, dict(parse_qsl(urlsplit(self.path).query)), body)
            except Refused:
                self.send_response(400)
            else:
                server.shown.append(shown)
                server.notified += notified
                self.send_response(204 if server.rules is discord else 200)
        self.end_headers()

    def log_message(self, *_):
        pass


@contextmanager
def chat_service(rules):
    """Serve one of the above. Setting `retry_after` makes it answer 429, with that header if not empty."""
    with HTTPServer(("127.0.0.1", 0), _Handler) as server:
        server.rules, server.shown, server.notified, server.retry_after = rules, [], [], None
        server.url = f"http://127.0.0.1:{server.server_port}/hook"
        Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()
