"""MediaWiki in PHP-FPM behind nginx: a user logs in on one machine, and creates pages on all machines."""

import http.cookies
import json
import urllib.parse

from failover import Failed, FailoverTest
from recipes import launcher, recipe

SETTINGS, SETUP = recipe("MediaWiki on all machines")
COMMAND = launcher(SETUP, "php-fpm8.2 --nodaemonize", "--serve")  # the node must run while PHP has no database open
PASSWORD = "a-long-test-password"
INSTALL = launcher(SETUP, "php /usr/share/mediawiki/maintenance/install.php --confpath /etc/app --dbtype sqlite --dbpath /var/lib/app --dbname wiki "
                          f"--server https://wiki.example.com --pass {PASSWORD} Wiki Admin")
TEST_SETTINGS = """
$wgPingback = $wgUseInstantCommons = $wgEnableEmail = false;
$wgRateLimits = [];
$wgDBerrorLog = '/etc/app/log';
$wgDebugLogGroups = array_fill_keys(['exception', 'error', 'fatal'], $wgDBerrorLog);
"""
PHP_FPM = """
[global]
error_log = /etc/app/log
[wiki]
listen = /etc/app/socket
pm = static
pm.max_children = 3
catch_workers_output = yes
env[MW_CONFIG_FILE] = /etc/app/LocalSettings.php
"""
NGINX = """
daemon off; master_process off; pid nginx.pid; events {}
http {
  access_log off;
  client_body_temp_path temporary; fastcgi_temp_path temporary; proxy_temp_path temporary; scgi_temp_path temporary; uwsgi_temp_path temporary;
  server {
    listen HOST:8000;
    location / {
      fastcgi_pass unix:/etc/app/socket;
      fastcgi_param SCRIPT_FILENAME /usr/share/mediawiki$uri;
      fastcgi_param REQUEST_METHOD $request_method; fastcgi_param REQUEST_URI $request_uri; fastcgi_param QUERY_STRING $query_string;
      fastcgi_param CONTENT_TYPE $content_type; fastcgi_param CONTENT_LENGTH $content_length; fastcgi_param REMOTE_ADDR $remote_addr;
    }
  }
}
"""
PHP_MODULES = "-n " + " ".join(f"-d extension={name}" for name in "pdo pdo_sqlite ctype dom fileinfo iconv intl mbstring xml".split())


def result_of(action, text):
    """Returns the result in a response of the API."""
    try:
        response = json.loads(text)
    except ValueError:
        raise Failed("not JSON") from None
    if "error" in response:
        raise Failed(response["error"]["code"])
    return response[action]


class MediaWiki(FailoverTest):
    def start(self, machine):
        machine.write_file("php-fpm.conf", PHP_FPM)
        machine.write_file("nginx.conf", NGINX.replace("HOST", machine.host))
        machine.start(f"{COMMAND} --fpm-config /etc/app/php-fpm.conf {PHP_MODULES} -d zend_extension=opcache")
        machine.start("nginx -p /etc/app -c nginx.conf -e nginx.log")

    def call(self, machine, **parameters):
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Cookie": self.cookies.output([], "", ";")}
        text, headers = machine.request("POST", "/api.php?format=json", urllib.parse.urlencode(parameters), headers)
        if self.token is None:  # later, a machine that is behind could delete the session's cookie
            for cookie in headers.get_all("Set-Cookie", []):
                self.cookies.load(cookie)
        return result_of(parameters["action"], text)

    def write(self, machine, name):
        response = self.call(machine, action="edit", title=name, text=f"[[Main Page]] {name}", token=self.token, **{"assert": "user"})
        self.assertEqual("Success", response["result"])

    def read(self, machine):
        return [page["title"] for page in self.call(machine, action="query", list="allpages", aplimit="max")["allpages"]]

    def test_failover(self):
        self.cookies, self.token = http.cookies.SimpleCookie(), None
        first = self.machines[0]
        first.run(INSTALL)
        settings = (first.directory / "LocalSettings.php").read_text().replace(str(first.directory / "data"), "/var/lib/app")
        for machine in self.machines:
            machine.write_file("LocalSettings.php", settings + SETTINGS + TEST_SETTINGS)
        self.start_all()
        for machine in self.machines:
            self.wait_for(lambda: self.read(machine), "the main page")
        token = self.call(first, action="query", meta="tokens", type="login")["tokens"]["logintoken"]
        self.assertEqual("Success", self.call(first, action="login", lgname="Admin", lgpassword=PASSWORD, lgtoken=token)["result"])
        self.token = self.call(first, action="query", meta="tokens")["tokens"]["csrftoken"]
        self.check_failover("wiki.sqlite")
