"""The logout at a provider must work although it requires id_token_hint, as Okta does.

The browser gets its own ID token once, after its session has ended, and not if a listener would accept that token. With --control nobody logs out there.
"""

# tests: quick

from urllib.parse import parse_qsl, urlsplit

from harness.cases.three_nodes import CONTROL
from system.security.guarded_topics import NO_GROUP, NOTHING, GuardedTopics
from system.security.identity_provider import CLIENT, Browser, Provider

provider = Provider()


def logged_out(name, **claims):
    browser = provider.log_in(node.console, {"sub": name, "id_token": {"groups": [], **claims}})
    node.expect(f"{name} before the logout", (node.in_console(browser), hint(browser)), (NO_GROUP, None))
    page = browser.post(f"{node.console}/console/logout", headers={"Origin": node.console}, timeout=60)
    node.expect(f"{name} after the logout", (node.in_console(browser), "/console/login/end" in page.text), (NOTHING, True))
    return browser


def hint(browser):
    address = browser.get(f"{node.console}/console/login/end", allow_redirects=False, timeout=60).headers["Location"]
    return dict(parse_qsl(urlsplit(address).query)).get("id_token_hint")


with GuardedTopics() as node:
    node.cluster.configure(*provider.settings(node.console))
    node.accept_tokens(f"{provider.url}/keys", provider.url)
    node.open()
    alice, bob = logged_out("alice"), logged_out("bob")
    if not CONTROL:
        node.expect("another browser", hint(Browser()), None)
        node.expect("the provider's response", bob.get(f"{node.console}/console/login/end", timeout=60).status_code, 200)
        again = alice.post(f"{node.console}/console/logout", headers={"Origin": node.console}, timeout=60)
        node.expect("a second logout", (node.in_console(alice), "/console/login/end" in again.text), (NOTHING, True))
        node.expect("the own token, once", [hint(alice) == provider.id_tokens[0], hint(alice)], [True, None])
        node.expect("a token that is too long for an address", hint(logged_out("carol", padding="x" * 8000)), None)
        node.expect_warning("id_token_hint", "7 KiB")

        node.cluster.stop(1)
        node.cluster.configure(f"sasl.oauthbearer.expected.audience=kafka,{CLIENT}")
        node.cluster.start(1)
        node.expect("a token that is a credential", hint(logged_out("dave")), None)
        node.expect_warning("id_token_hint", "sasl.oauthbearer.expected.audience")
    node.finish()
