"""Selectors and expressions for the parts of the dashboard, and steps that several tests take."""

import json

LIVE = 'document.body.dataset.feed === "live" && document.querySelectorAll("#tiles > li").length'
THUMBNAILS = '[...document.querySelectorAll(".thumbnail[src^=blob]")].filter((one) => one.naturalWidth)'
HUB = '.device[aria-label^="hub,"]'
CUT = '.link[aria-label^="Link hub to cam1,"]'
ACTION = "#panel-actions button"
LEADERS = '[...document.querySelectorAll(".device[data-leads]")].map((one) => one.getAttribute("aria-label"))'
ELECTIONS = '[...document.querySelectorAll("#elections li")].map((line) => line.textContent)'
LINES = '[...document.querySelectorAll("#events li")].map((line) => line.textContent)'


def text_of(selector):
    """An expression for the visible text of an element."""
    return f"document.querySelector({json.dumps(selector)}).innerText"


def shows(selector, words):
    """The condition that an element is visible and has these words."""
    is_visible = f"document.querySelector({json.dumps(selector)}).checkVisibility()"
    return f"{is_visible} && {text_of(selector)}.includes({json.dumps(words)})"


def enter_token(browser, token):
    browser.wait('document.getElementById("token-form").checkVisibility()')
    browser.click("#token")
    browser.call("Input.insertText", text=token)
    browser.press("Enter")
