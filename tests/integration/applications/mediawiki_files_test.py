"""MediaWiki under --single --files: uploads go through --forward, without a shared file system."""

import http.cookies
import urllib.parse

from failover import STOP_TIMEOUT
from mediawiki_test import NGINX, PASSWORD, PHP_FPM, PHP_MODULES, TEST_SETTINGS, result_of
from recipes import SETUP, launcher, recipe
from with_files import PORT, FilesTest, content_of, multipart

# The table's command is for Debian's paths and Apache. Here the uploads are below the databases' directory, and nginx has port 8000.
OWN_SETUP = SETUP["MediaWiki"].replace(" --files /var/lib/mediawiki/images", "").replace("/var/lib/mediawiki/data", "/var/lib/app").replace(":80 ", ":8000 ")
CACHE_DIRECTORY = recipe("MediaWiki on all machines")[0].splitlines()[-1]
SETTINGS = f"""
$wgEnableUploads = true;
$wgUploadDirectory = '/var/lib/app/images';
{CACHE_DIRECTORY}
"""
PHP_OPTIONS = f"{PHP_MODULES} -d extension=xmlreader -d zend_extension=opcache"
# PHP-FPM starts first, so that requests are held until it can answer them.
SCRIPT = f"""
php-fpm8.2 --daemonize {PHP_OPTIONS} --fpm-config /etc/app/php-fpm.conf || exit
exec nginx -p /etc/app -e nginx.log -c /etc/app/nginx.conf -g 'daemon off;'
"""
INSTALL = f"""
mkdir /var/lib/app/images
php /usr/share/mediawiki/maintenance/install.php --confpath /var/lib/app --dbtype sqlite --dbpath /var/lib/app --dbname wiki \\
  --server http://wiki.example.test --scriptpath '' --pass {PASSWORD} Wiki Admin
cat settings >>/var/lib/app/LocalSettings.php
"""


class MediaWikiWithFiles(FilesTest):
    DATABASE = "wiki.sqlite"
    COMMAND = launcher(OWN_SETUP, "sh /etc/app/run-wiki", f"{STOP_TIMEOUT} --import")
    port = 8000  # until the server has moved to the cluster

    def call(self, machine, action, body=None, headers={}, **parameters):
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Cookie": self.cookies.output([], "", ";"), **headers}
        text, headers = machine.request("POST", f"/api.php?format=json&action={action}", body or urllib.parse.urlencode(parameters), headers, self.port)
        for cookie in headers.get_all("Set-Cookie", []):
            self.cookies.load(cookie)
        return result_of(action, text)

    def is_serving(self, machine):
        return self.call(machine, "query", meta="siteinfo")

    def upload(self, machine, name):
        form = multipart("file", f"{name}.txt", content_of(name), filename=f"{name}.txt", token=self.token)
        self.assertEqual("Success", self.call(machine, "upload", *form)["result"])

    def check(self, machine):
        # An upload that was not acknowledged must also have its file, if it has a row.
        uploads = self.call(machine, "query", list="allimages", ailimit="max")["allimages"]
        self.assertLessEqual({f"{name}.txt" for name in self.acknowledged["upload"]}, {upload["name"] for upload in uploads})
        for upload in uploads:
            text = machine.request("GET", urllib.parse.urlsplit(upload["url"]).path, port=PORT)[0]
            self.assertTrue(text == content_of(upload["name"].removesuffix(".txt")), upload["name"])

    def run_plain_server(self, server):
        """Leaves the data of a MediaWiki that has run without dqlite-run. The session must stay valid in the cluster."""
        server.write_file("settings", SETTINGS + TEST_SETTINGS + "$wgFileExtensions[] = 'txt';\n")
        server.run(INSTALL)
        server.start("sh /etc/app/run-wiki", variables="")
        local = self.machines[0]  # has the address 127.0.0.1, on which the application listens
        self.cookies = http.cookies.SimpleCookie()
        self.wait_for(lambda: self.is_serving(local), "the plain server")
        token = self.call(local, "query", meta="tokens", type="login")["tokens"]["logintoken"]
        self.assertEqual("Success", self.call(local, "login", lgname="Admin", lgpassword=PASSWORD, lgtoken=token)["result"])
        self.token = self.call(local, "query", meta="tokens")["tokens"]["csrftoken"]
        self.write_item(self.upload, local)
        server.kill()
        self.wait_for(lambda: not local.is_listening(self.port), "the plain server to exit")
        self.port = PORT

    def test_uploads_survive_a_killed_machine_and_a_switchover(self):
        nginx = NGINX.replace("daemon off; ", "").replace("HOST:8000;", "127.0.0.1:8000; location /images/ { root /var/lib/app; }")
        for machine in self.machines:
            machine.write_file("run-wiki", SCRIPT)
            machine.write_file("nginx.conf", nginx)
            machine.write_file("php-fpm.conf", PHP_FPM.replace("/etc/app/LocalSettings.php", "/var/lib/app/LocalSettings.php"))
        server = self.machines[-1]
        self.run_plain_server(server)
        self.check_handovers(server, self.upload)

        self.check_copies(server, "wiki_l10n_cache.sqlite")  # which MediaWiki has not opened
        self.assertNotIn(".sqlite", server.run("dqlite-ctl files --database /var/lib/app/"))
