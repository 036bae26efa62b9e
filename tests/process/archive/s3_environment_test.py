"""A bucket on a platform: its roles, profiles, authorities and proxies. Every server is a mock on loopback."""

import json
import os
import re
import urllib.parse

from encrypted import put
from manual import blocks, section
from s3_servers import ID, SECRET, MockServer, make_certificate
from sharing import URI, SharingTest

ROLE = "arn:aws:iam::123456789012:role/the-role-of-the-application"


def temporary_key(number):
    return {"AccessKeyId": f"hush-id-{number}", "SecretAccessKey": "hush-secret", "Token": f"hush-token-{number}", "Expiration": "2100-01-01T00:00:00Z"}


def error(status, code, message=""):
    return status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"


class PlatformTest(SharingTest):
    def setUp(self):
        super().setUp()
        self.store, self.agent = self.mock(make_certificate(self.directory / "certs")), self.mock()
        self.write("archive.conf", self.store.settings(every="50ms"))
        self.node = self.found(f"{URI}&archive=archive.conf")
        self.node.insert(1)
        self.node.sql("SELECT dqlite_archive_now()")
        self.node.end()

        # The first mock may still be reading a request of that process, which the tests must not see.
        first, self.store = self.store, self.mock(self.store.ca)
        self.store.objects = first.objects.copy()
        self.configure(id=None, secret=None)

    def mock(self, certificate=None):
        server = MockServer(certificate)
        self.addCleanup(server.end)
        return server

    def write(self, name, text):
        put(self.directory / name, text.encode())
        return str(self.directory / name)

    def configure(self, **changes):
        self.write("archive.conf", self.store.settings(every="50ms", **changes))

    def process(self, uri=":memory:", **variables):
        """By default, a request for any other host would end at the mock."""
        variables = {"HTTPS_PROXY": self.agent.url, "NO_PROXY": "127.0.0.1", "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.agent.url + "/", **variables}
        self.store.received.clear()
        return self.enter(uri, before=lambda: os.environ.update(variables))

    def restore(self, archive="archive.conf", **variables):
        """Returns the ids and the tokens that the store has seen."""
        (self.directory / "old.db").unlink(missing_ok=True)
        self.process(**variables).sql(f"SELECT dqlite_restore('old.db', 'latest', '{archive}')")
        self.assertEqual(["1"], self.stock("old.db", "SELECT x FROM t"))
        return {(re.search("Credential=(.*?)/", each.headers["authorization"])[1], each.headers["x-amz-security-token"]) for each in self.store.received}

    def refusal(self, **variables):
        message = self.process(**variables).fails("SELECT dqlite_restore('refused.db', 'latest', 'archive.conf')")[1]
        self.assertNotIn("hush", message)
        return message

    def test_a_container_presents_its_token_and_gets_a_key_once(self):
        self.agent.intercept = lambda request: (200, json.dumps(temporary_key(1))) if request.headers["authorization"] == "Basic hush" else (401, "hush")
        container = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{self.agent.url}/hush?a=b", "AWS_CONTAINER_AUTHORIZATION_TOKEN": "hush-old"}
        self.assertEqual({("hush-id-1", "hush-token-1")}, self.restore(**container, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=self.write("token", "Basic hush\n")))
        self.assertEqual(["/hush?a=b"], [each.path for each in self.agent.received])
        self.assertIn("cannot get the credentials of the container: HTTP 401", self.refusal(**container))
        self.assertIn("missing: No such file", self.refusal(**container, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE="missing"))
        self.assertIn("line break", self.refusal(**container, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=self.write("token", "hush\r\na: b")))

    def test_a_node_renews_a_key_that_the_store_rejects_and_reads_the_new_token_file(self):
        self.agent.intercept = lambda request: (200, json.dumps(temporary_key(request.headers["authorization"])))
        node = self.process(URI, AWS_CONTAINER_CREDENTIALS_FULL_URI=self.agent.url, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=self.write("token", "1"))
        node.sql("SELECT dqlite_archive_now()")
        self.write("token", "2")
        self.store.intercept = lambda request: request.headers["x-amz-security-token"] != "hush-token-2" and error(400, "ExpiredToken")
        node.insert(2)
        node.sql("SELECT dqlite_archive_now()")
        self.store.intercept = lambda request: error(400, "ExpiredToken", "hush-id-2 hush-token-2 hush-secret")
        node.insert(3)
        self.assertIn("ExpiredToken ([hidden] [hidden] [hidden]); check the credentials of the container", node.fails("SELECT dqlite_archive_now()")[1])

    def test_a_web_identity_is_exchanged_for_a_key(self):
        key = "".join(f"<{name}>{value}</{name}>" for name, value in {**temporary_key(1), "SessionToken": "hush-session"}.items())
        for name in ("Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse"):
            key = f"<{name}>{key}</{name}>"
        self.agent.intercept = lambda request: (200, key) if len(self.agent.received) > 1 else (503, "")
        identity = {"AWS_ENDPOINT_URL_STS": self.agent.url, "AWS_ROLE_ARN": ROLE, "AWS_WEB_IDENTITY_TOKEN_FILE": self.write("token", "hush+jwt\n")}
        self.assertEqual({("hush-id-1", "hush-session")}, self.restore(**identity))
        self.assertEqual({"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": ROLE, "RoleSessionName": "dqlite",
                          "WebIdentityToken": "hush+jwt"}, dict(urllib.parse.parse_qsl(self.agent.received[-1].body.decode())))
        self.agent.intercept = lambda request: (403, f"<ErrorResponse>{error(403, 'AccessDenied', f'hush+jwt may not be {ROLE}')[1]}</ErrorResponse>")
        self.assertIn(f"AccessDenied ([hidden] may not be {ROLE})", self.refusal(**identity))

    def test_the_instance_role_is_used_only_if_the_settings_ask_for_it(self):
        roles = "/latest/meta-data/iam/security-credentials/"
        answers = {("PUT", "/latest/api/token", None): "hush", ("GET", roles, "hush"): "app\n", ("GET", roles + "app", "hush"): json.dumps(temporary_key(1))}
        self.agent.intercept = lambda request: (200, answers[request.method, request.path, request.headers["x-aws-ec2-metadata-token"]])
        self.assertRegex(self.refusal(), "credentials are missing.*instance_role=on")
        self.assertEqual([], self.agent.received)
        self.configure(id=None, secret=None, instance_role="on")
        self.assertEqual({("hush-id-1", "hush-token-1")}, self.restore())

    def test_a_profile_supplies_everything_and_is_read_again_when_its_key_expires(self):
        def rotate(request):
            self.write("credentials", "[app]\naws_access_key_id = new\naws_secret_access_key = s\n")
            return request.headers["x-amz-security-token"] and error(400, "ExpiredToken")
        self.store.intercept = rotate
        config = self.write("config", f"[profile app]\nregion = eu-west-1\nendpoint_url = {self.store.url}\nca_bundle = {self.store.ca}\n")
        credentials = self.write("credentials", "[app]\naws_access_key_id = old\naws_secret_access_key = s\naws_session_token = t\n")
        self.assertEqual({("old", "t"), ("new", None)},
                         self.restore("s3://bucket/app", AWS_PROFILE="app", AWS_CONFIG_FILE=config, AWS_SHARED_CREDENTIALS_FILE=credentials))
        self.assertIn("/eu-west-1/s3/", self.store.received[-1].headers["authorization"])

    def test_aws_ca_bundle_adds_authorities_unless_the_file_names_its_own(self):
        right, wrong = str(self.store.ca), str(make_certificate(self.directory / "other-certs"))
        self.configure(ca=None)
        self.restore(AWS_CA_BUNDLE=right, SSL_CERT_FILE=wrong)
        self.restore(AWS_CA_BUNDLE=wrong, SSL_CERT_FILE=right)
        self.assertRegex(self.refusal(AWS_CA_BUNDLE="missing.pem", SSL_CERT_FILE=wrong), "not accepted.*missing.pem: No such file")
        self.configure(ca=wrong)
        self.assertIn("not accepted", self.refusal(AWS_CA_BUNDLE=right))

    def test_https_goes_through_the_proxy_unless_no_proxy_lists_the_server(self):
        self.configure()
        self.agent.intercept = lambda request: request.headers["proxy-authorization"] != "Basic dTpodXNoQA==" and (407, "hush")
        right, wrong = (self.agent.url.replace("//", f"//u:{password}@") for password in ("hush%40", "hush"))
        self.restore(HTTPS_PROXY=right, NO_PROXY="")
        self.assertEqual({("CONNECT", self.store.url.removeprefix("https://"))}, {each[:2] for each in self.agent.received})
        self.assertIn("through HTTPS_PROXY: the proxy answers HTTP 407", self.refusal(https_proxy=wrong, NO_PROXY=""))
        self.restore(HTTPS_PROXY=wrong, NO_PROXY="127.0.0.0/8")
        self.configure(ca=make_certificate(self.directory / "other-certs"))
        self.assertIn("not accepted", self.refusal(HTTPS_PROXY=right, NO_PROXY=""))

    def test_a_restore_outlasts_an_overload_that_the_archiver_reports(self):
        self.configure()
        self.store.intercept = lambda request: len(self.store.received) <= 4 and error(503, "SlowDown")
        self.restore()
        self.store.intercept = lambda request: len(self.store.received) <= 20 and error(503, "SlowDown")  # a minute of retries has more
        self.assertIn("SlowDown", self.process(URI).fails("SELECT dqlite_archive_now()")[1])

    def test_the_providers_files_in_the_manual_are_valid(self):
        example, = blocks("archive-stores.md", "Settings", "ini")
        regions = re.findall(r"\| `https://.*` \| `(.*)` \|", section("archive-stores.md", "Providers"))
        self.assertEqual(5, len(regions))
        for text in (example, *(re.sub("(?m)^region=.*", f"region={region}", example) for region in regions)):
            self.write("provider.conf", text + f"endpoint={self.store.url}\nca={self.store.ca}\n")
            self.restore("provider.conf", AWS_ACCESS_KEY_ID=ID, AWS_SECRET_ACCESS_KEY=SECRET)
