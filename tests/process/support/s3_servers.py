"""S3 servers on loopback: MinIO and rclone with TLS, a mock that can fail, and a proxy.

The real servers are looked for in $DQLITE_S3_SERVERS/bin, or in build/s3/bin, where .ci/run installs them. Each server has
the bucket "bucket", and `settings()` returns the text of a file of settings for it.

The import removes the cloud settings of this machine from the environment, so that no test reaches another host.
"""

import collections
import hashlib
import hmac
import http.client
import http.server
import os
import pathlib
import select
import socket
import ssl
import subprocess
import threading
import time
import unittest
import urllib.parse
from xml.sax.saxutils import escape

from encrypted import openssl
from processes import REPOSITORY, free_port, wait_until

PROGRAMS = pathlib.Path(os.environ.get("DQLITE_S3_SERVERS", REPOSITORY / "build" / "s3")) / "bin"
ID, SECRET = "IDOFTHETEST", "secret/of+the-test"
needs_real_servers = unittest.skipUnless(all((PROGRAMS / each).exists() for each in ("minio", "rclone")),
                                         f"MinIO and rclone are not in {PROGRAMS}; .ci/run installs them")
Request = collections.namedtuple("Request", "method path headers body")

for variable in [name for name in os.environ if name.startswith("AWS_") or name.upper() in ("HTTPS_PROXY", "NO_PROXY")]:
    del os.environ[variable]
os.environ.update(AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull)


def make_certificate(folder):
    """Makes public.crt and private.key, for 127.0.0.1 only. Returns the path of the certificate."""
    folder.mkdir(parents=True)
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=s3", "-days", 2,
            "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", folder / "private.key", "-out", folder / "public.crt")
    return folder / "public.crt"


class Server:
    url = ca = None

    def settings(self, prefix="app", **changes):
        """A value of None leaves the line out, and a list repeats it."""
        values = {"store": f"{self.url}/bucket/{prefix}", "id": ID, "secret": SECRET, "ca": self.ca, "region": "us-east-1", **changes}
        return "".join(f"{name}={each}\n" for name, value in values.items() if value is not None
                       for each in (value if isinstance(value, list) else [value]))


class RealServer(Server):
    """`name` is "minio" or "rclone". Its tests must have the decorator `needs_real_servers`."""

    def __init__(self, name, directory):
        self.address = f"127.0.0.1:{free_port()}"
        self.url = f"https://{self.address}"
        self.ca = make_certificate(directory / "certs")
        (directory / "data").mkdir()
        self.environment = {"HOME": directory, "PATH": "/usr/bin:/bin", "MINIO_ROOT_USER": ID, "MINIO_ROOT_PASSWORD": SECRET,
                            "MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CI_CD": "on"}
        arguments = {"minio": ["server", "data", "--address", self.address, "--certs-dir", "certs"],
                     "rclone": ["serve", "s3", "data", "--addr", self.address, "--auth-key", f"{ID},{SECRET}",
                                "--cert", self.ca, "--key", "certs/private.key"]}[name]
        self.connection = http.client.HTTPSConnection(self.address, context=ssl.create_default_context(cafile=self.ca), timeout=100)
        with open(directory / "log", "w") as log:
            self.process = subprocess.Popen([PROGRAMS / name, *arguments], cwd=directory, env=self.environment,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def wait_until_ready(self):
        def has_bucket():
            assert self.process.poll() is None, (self.environment["HOME"] / "log").read_text()
            try:
                return self.put("") in (200, 409)
            except OSError:
                self.connection.close()
        wait_until(has_bucket, "the S3 server", 100)

    def end(self):
        self.connection.close()
        self.process.kill()
        self.process.wait()

    def put(self, key):
        """Makes an empty object, or the bucket. Returns the status."""
        path, now, empty = f"/bucket/{key}".rstrip("/"), time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256().hexdigest()
        headers = {"host": self.address, "x-amz-content-sha256": empty, "x-amz-date": now}
        request = "\n".join(["PUT", path, "", *(f"{name}:{value}" for name, value in headers.items()), "", ";".join(headers), empty])
        scope, signature = f"{now[:8]}/us-east-1/s3/aws4_request", f"AWS4{SECRET}".encode()
        for text in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"):
            signature = hmac.digest(signature, text.encode(), "sha256")
        authorization = f"AWS4-HMAC-SHA256 Credential={ID}/{scope}, SignedHeaders={';'.join(headers)}, Signature={signature.hex()}"
        self.connection.request("PUT", path, b"", {**headers, "authorization": authorization})
        with self.connection.getresponse() as response:
            response.read()
            return response.status

    def download(self, prefix, directory):
        subprocess.run([PROGRAMS / "rclone", "copy", "--quiet", "--s3-provider", "Other", "--s3-endpoint", self.url, "--ca-cert", self.ca,
                        "--s3-access-key-id", ID, "--s3-secret-access-key", SECRET, f":s3:bucket/{prefix}", directory],
                       env=self.environment, check=True, timeout=100)


class MockHandler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def answer(self, status, body=b""):
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def refuse(self, status, code):
        """Repeats the request's credentials, as some servers do."""
        echo = escape(f"{self.headers['authorization']} {self.headers['x-amz-security-token']} {SECRET}")
        self.answer(status, f"<Error><Code>{code}</Code><Message>Refused: {echo}</Message><Request>{echo}</Request></Error>".encode())

    def tunnel(self):
        self.close_connection = True
        host, _, port = self.path.rpartition(":")
        if host != "127.0.0.1":
            return self.answer(403)
        with socket.create_connection((host, int(port))) as server:
            self.wfile.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
            other = {server: self.connection, self.connection: server}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(65536):
                other[ready].sendall(data)

    def serve(self):
        mock, url, fault = self.server, urllib.parse.urlsplit(self.path), self.server.fault
        key, query = url.path.removeprefix("/bucket/"), dict(urllib.parse.parse_qsl(url.query))
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        mock.requests.append((self.command, fault))
        request = Request(self.command, self.path, self.headers, body)
        mock.received.append(request)
        if answer := mock.intercept(request):
            self.answer(answer[0], answer[1].encode())
        elif self.command == "CONNECT":
            self.tunnel()
        elif fault == "hang":
            self.rfile.read()
            self.close_connection = True
        elif fault == "refuse":
            self.refuse(403, "AccessDenied")
        elif self.command == "PUT" and fault == "full":
            self.refuse(507, "StorageFull")
        elif self.command == "PUT":
            mock.objects[key] = body
            self.close_connection = fault == "lose"
            if fault != "lose":
                self.answer(200)
        elif self.command == "DELETE":
            mock.objects.pop(key, None)
            self.answer(204)
        elif query:
            entries = "".join(f"<Contents><Key>{name}</Key><Size>{len(content)}</Size></Contents>" for name, content in sorted(mock.objects.copy().items())
                              if name.startswith(query.get("prefix", "")) and name > query.get("start-after", ""))
            self.answer(200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{entries}</ListBucketResult>".encode())
        elif key in mock.objects:
            self.answer(200, mock.objects[key])
        else:
            self.refuse(404, "NoSuchKey")

    do_GET = do_PUT = do_DELETE = do_POST = do_CONNECT = serve


class MockServer(Server, http.server.ThreadingHTTPServer):
    """Keeps `objects` in memory, and checks no signature. `requests` has the method and the fault of each request.

    `fault` is None, "hang", "refuse", "full", or "lose", which stores an object and does not answer.
    `received` has each Request, and `intercept(request)` may answer it with a status and a text. The mock is also a proxy.
    """

    request_queue_size = 64

    def __init__(self, certificate=None):
        """With a result of `make_certificate`, it speaks TLS 1.2."""
        super().__init__(("127.0.0.1", 0), MockHandler)
        self.url, self.ca = f"{'https' if certificate else 'http'}://127.0.0.1:{self.server_port}", certificate
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.maximum_version = ssl.TLSVersion.TLSv1_2
            context.load_cert_chain(certificate, certificate.with_name("private.key"))
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.objects, self.requests, self.fault = {}, [], None
        self.received, self.intercept = [], lambda request: None
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def handle_error(self, *_):
        """A client may go away at any time."""

    def end(self):
        self.shutdown()
        self.server_close()
