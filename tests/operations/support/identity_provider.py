"""A small OpenID provider on a free loopback port, for tests of token logins."""

import base64
import functools
import hashlib
import json
import secrets
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa

EVERYTHING = " ".join(f"segue.{right}:*/*/*" for right in ("configure", "write", "read"))


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


@functools.cache
def rsa_key(name):
    """Returns the same key for the same name, also for different providers, because generating one is slow."""
    return rsa.generate_private_key(65537, 2048)


class Provider(ThreadingHTTPServer):
    """Signs with the newest of its `keys`. Its login page accepts everyone, with the claims in `browser_claims`."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.issuer = f"http://127.0.0.1:{self.server_port}"
        self.keys, self.challenges, self.browser_claims = {}, {}, {}
        self.key_requests = self.renewals = 0
        self.down = False
        self.user_agent = None  # of the last GET request
        self.key_delay = 0  # the seconds before each answer with keys
        self.served_keys = None  # replaces the key set
        self.closing = threading.Event()
        self.add_key("first")
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def shutdown(self):
        self.closing.set()
        super().shutdown()

    def add_key(self, name, elliptic=False):
        self.keys[name] = ec.generate_private_key(ec.SECP256R1()) if elliptic else rsa_key(name)

    def token(self, scope=EVERYTHING, seconds=600, headers=None, rsa_algorithm="RS256", **claims):
        """Returns a token. A claim of None is left out."""
        name, key = list(self.keys.items())[-1]
        claims = {"iss": self.issuer, "aud": "segue", "sub": "ann", "scope": scope, "exp": time.time() + seconds} | claims
        return jwt.encode({claim: value for claim, value in claims.items() if value is not None}, key,
                          rsa_algorithm if isinstance(key, rsa.RSAPrivateKey) else "ES256", {"kid": name} | (headers or {}))

    def token_of_size(self, size, scope=EVERYTHING):
        """Returns a token of `size` bytes, or up to 3 fewer."""
        expiry = int(time.time()) + 600
        padding = (size - len(self.token(scope, exp=expiry, groups=""))) * 3 // 4
        tokens = [self.token(scope, exp=expiry, groups="x" * (padding - fewer)) for fewer in (0, 1)]
        return next(token for token in tokens if size - 3 <= len(token) <= size)

    def key_set(self):
        def public(key):
            numbers = key.public_key().public_numbers()
            if isinstance(key, rsa.RSAPrivateKey):
                return {"kty": "RSA", "n": base64url(numbers.n.to_bytes(256, "big")), "e": "AQAB"}
            return {"kty": "EC", "crv": "P-256"} | {axis: base64url(getattr(numbers, axis).to_bytes(32, "big")) for axis in "xy"}

        return {"keys": [public(key) | {"kid": name} for name, key in self.keys.items()]}


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *arguments):
        pass

    def answer(self, status, document=None, **headers):
        self.send_response(status)
        for name, value in (headers | {"Access-Control-Allow-Origin": "*"}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

    def do_GET(self):
        provider, url = self.server, urlsplit(self.path)
        provider.user_agent = self.headers["User-Agent"]
        if provider.down:
            self.answer(503)
        elif url.path == "/keys":
            provider.key_requests += 1
            provider.closing.wait(provider.key_delay)
            self.answer(200, provider.served_keys or provider.key_set())
        elif url.path == "/authorize":
            query, code = dict(parse_qsl(url.query)), secrets.token_hex()
            provider.challenges[code] = query["code_challenge"]
            self.answer(302, Location=query["redirect_uri"] + "?" + urlencode({"code": code, "state": query["state"]}))
        else:
            self.answer(200, {"issuer": provider.issuer, "jwks_uri": provider.issuer + "/keys",
                              "authorization_endpoint": provider.issuer + "/authorize",
                              "token_endpoint": provider.issuer + "/token"})

    def do_POST(self):
        provider = self.server
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        if form["grant_type"] == "refresh_token":
            provider.renewals += 1
        elif provider.challenges.pop(form["code"]) != base64url(hashlib.sha256(form["code_verifier"].encode()).digest()):
            return self.answer(400, {"error": "invalid_grant"})
        # The short lifetime makes the console renew the token at once.
        self.answer(200, {"access_token": provider.token(**provider.browser_claims), "refresh_token": "r", "expires_in": 1})
