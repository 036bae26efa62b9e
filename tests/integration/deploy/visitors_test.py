"""nginx in front of dqlite-run --forward tells the program who its visitors are."""

import http.client
import subprocess

from machines import EXAMPLES, UNPACKED
from nodes import TIMEOUT_S
from processes import free_port
from site_machines import SiteTest
from supervising import until
from web import fetch


class VisitorsTest(SiteTest):
    def start_nginx(self, name):
        address = f"{self.hosts[name]}:{free_port()}"
        site = (EXAMPLES / "nginx-single.conf").read_text().replace("listen 80;", f"listen {address};")
        site = site.replace("127.0.0.1:8080", f"{self.hosts[name]}:{self.port}")
        folders = " ".join(f"{kind}_temp_path temporary;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (self.directory / f"{name}.conf").write_text(
            f"daemon off; master_process off; pid {name}.pid; error_log stderr; events {{}} http {{ access_log off; {folders}\n{site} }}")

        nginx = subprocess.Popen([UNPACKED / "sbin/nginx", "-p", self.directory, "-c", f"{name}.conf", "-e", "stderr"])
        self.addCleanup(lambda: (nginx.kill(), nginx.wait()))
        until(lambda: fetch(address, "/")[0] == 200, "nginx")
        return address

    def test_the_program_sees_each_visitor_through_every_machine(self):
        for name in self.launch_sites():
            address = self.start_nginx(name)
            for visitor in "127.0.0.101", "127.0.0.102":
                connection = http.client.HTTPConnection(address, timeout=TIMEOUT_S, source_address=(visitor, 0))
                self.addCleanup(connection.close)
                connection.request("GET", "/client", headers={"Host": "wiki.example", "X-Forwarded-For": "10.9.9.9"})
                self.assertEqual(["wiki.example", visitor], connection.getresponse().read().decode().split()[1:])

            connection.request("PUT", "/upload/1", bytes(3_000_000))
            self.assertEqual(b"3000000", connection.getresponse().read())

            connection.request("GET", "/socket/1", headers={"Upgrade": "websocket", "Connection": "upgrade"})
            self.assertEqual(101, connection.getresponse().status)
