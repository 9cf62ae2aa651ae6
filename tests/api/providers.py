"""Runs each recipe of docs/console.md, with only its issuer and secret replaced, on the provider's claims."""

import json
import re

from harness import ROOT, SECRET, Daemon, Shop
from oidc_double import Provider

shop, provider, daemon = Shop(), Provider(), Daemon()
base = shop.config(["pay"])
daemon.configure(base).start()


def follow_recipe(heading, edit=lambda recipe: recipe):
    manual = (ROOT / "docs/console.md").read_text()
    recipe = re.search(rf"## {heading}\n.*?```toml\n(.*?)```", manual, re.DOTALL)[1]
    recipe = re.sub(r"(?m)^issuer .*", f'issuer = "{provider.url}"', recipe)
    daemon.reload(base + edit(re.sub(r"(?m)^client_secret .*", 'client_secret.env = "SECRET"', recipe)))


def expect_role(name, role, claims, user_info=None):
    page = provider.sign_in(daemon, claims, user_info)[1]
    footer = page.text[page.text.rfind("<form") :] + page.text
    assert page.status == 200 and re.search(rf"(?s){re.escape(name)}.{{0,80}}{role}", footer), page.text


def expect_refusal(words, claims, user_info=None):
    browser, page = provider.sign_in(daemon, claims, user_info)
    assert page.status >= 400 and words in page.text, page.text
    assert browser.open(daemon.url).status == 401
    return page


# https://learn.microsoft.com/en-us/security/zero-trust/develop/configure-tokens-group-claims-app-roles
entra = {
    "sub": "3OBtLXUC2ZrN",
    "oid": "aaaaaaaa-0000-1111-2222-bbbbbbbbbbbb",
    "tid": "bbbbcccc-1111-dddd-2222-eeee3333ffff",
    "ver": "2.0",
    "name": "Ann Smith",
    "preferred_username": "ann@shop.example",
}
overage = {"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {"endpoint": f"{provider.url}/graph"}}}
follow_recipe("Microsoft Entra ID")
expect_role("ann@shop.example", "approver", {**entra, **overage, "roles": ["Approver"]})
expect_refusal("sent no claim roles", entra)
follow_recipe("Microsoft Entra ID", lambda recipe: re.sub("groups_claim.*", "", recipe))
expect_role("ann@shop.example", "viewer", {**entra, "groups": [f"{n:036}" for n in range(199)] + ["Viewer"]})
expect_refusal("group overage", {**entra, **overage})
expect_refusal("group overage", {**entra, "hasgroups": True})

# https://developer.okta.com/docs/guides/customize-tokens-groups-claim/
okta = {"sub": "00uixa271s6x7qt8I0h7", "ver": 1, "amr": ["pwd"], "idp": "00oixa26ycdNcX0VT0h7"}
profile = {"email": "ann@shop.example", "email_verified": True, "groups": ["Everyone", "sre"]}
follow_recipe("Okta")
expect_role("ann@shop.example", "approver", {**okta, **profile})
expect_role("ann@shop.example", "approver", okta, user_info=profile)
assert provider.query["scope"] == "openid email groups"
expect_refusal("sends no claim email", okta)

# https://developers.google.com/identity/openid-connect/openid-connect
google = {"sub": "10769150350006150715", "azp": "1234.apps.googleusercontent.com", "email_verified": True}
follow_recipe("Google")
expect_role("ann@shop.example", "approver", {**google, "email": "ann@shop.example", "hd": "shop.example"})
expect_role("vic@shop.example", "viewer", {**google, "email": "vic@shop.example", "hd": "shop.example"})
expect_refusal("has no role", {**google, "email": "ann@gmail.com"})
expect_refusal("not verified", {**google, "email": "ann@shop.example", "email_verified": False})
expect_refusal("has no role", {"sub": "1", "email": "ann@shop.example"})

# https://www.keycloak.org/docs/latest/server_admin/, "Role mappings in the token"
keycloak = {"sub": "f4c1-77", "typ": "ID", "azp": "failoverd", "preferred_username": "ann", "email_verified": False}
realm = {"realm_access": {"roles": ["offline_access", "engineering"]}}
follow_recipe("Keycloak")
expect_role("ann", "approver", {**keycloak, **realm, "resource_access": {"failoverd": {"roles": ["approver"]}}})
expect_role("ann", "viewer", {**keycloak, **realm, "resource_access": {"other": {"roles": ["approver"]}}})
expect_refusal("sent no claim realm_access.roles", keycloak)
follow_recipe("Keycloak", lambda recipe: recipe.replace("access.failoverd", "access.ops.example"))
expect_role("ann", "approver", {**keycloak, "resource_access": {"ops.example": {"roles": ["approver"]}}})

# https://docs.aws.amazon.com/cognito/latest/developerguide/amazon-cognito-user-pools-using-the-id-token.html
cognito = {"sub": "aaaaaaaa-bbbb", "token_use": "id", "cognito:username": "ann", "email": "ann@shop.example"}
follow_recipe("Amazon Cognito")
expect_role("ann@shop.example", "approver", {**cognito, "email_verified": True, "cognito:groups": ["sre"]})
expect_refusal("not verified", cognito, user_info={"email_verified": "false"})
# The daemon keeps an issuer's metadata between discoveries, so other metadata needs another issuer.
provider = Provider()
provider.auth_methods = ["client_secret_post"]
follow_recipe("Amazon Cognito")
expect_role("ann@shop.example", "viewer", {**cognito, "cognito:groups": ["engineering"]})

# The provider's own errors: RFC 6749, sections 4.1.2.1 and 5.2.
provider.error = {"error": "access_denied", "error_description": "AADSTS50105: <b>not assigned</b>\r\nTrace ID: 7"}
page = expect_refusal("access_denied: AADSTS50105: <b>not assigned</b> Trace ID: 7", cognito)
assert page.status == 403 and "<b>not" not in page.body
provider.error = None
provider.answers["/token"] = (401, {"error": "invalid_client", "error_description": f"{SECRET} has expired"})
expect_refusal("invalid_client: [secret] has expired", cognito)
provider.answers["/token"] = (400, {"errorCode": "E0000011", "errorSummary": "Invalid token provided"})
expect_refusal("E0000011: Invalid token provided", cognito)
provider = Provider()
provider.answers["/.well-known/openid-configuration"] = (200, {"issuer": "https://login.example/{tenantid}/v2.0"})
follow_recipe("Amazon Cognito")
expect_refusal("many tenants", cognito)
assert SECRET not in daemon.log.read_text() + json.dumps(daemon.json("audit", "list"))
