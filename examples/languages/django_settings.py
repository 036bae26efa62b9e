"""What Django needs to be a node: an ordinary settings module, with a URI for the name of the database.

    DQLITE_URI='file:/var/lib/app/app.db?vfs=dqlite&listen=10.0.0.1:9001' django-admin migrate --settings=django_settings

Migrations run once, on any machine. The server may have any number of processes and threads.
"""

import os
import pathlib
import sqlite3

EXTENSION = pathlib.Path(__file__).resolve().parents[2] / "build" / "dqlite"

loader = sqlite3.connect(":memory:")
loader.enable_load_extension(True)
loader.load_extension(str(EXTENSION))  # for the whole process
loader.close()

DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["DQLITE_URI"], "OPTIONS": {"uri": True}}}

INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
SECRET_KEY = "not for production"
USE_TZ = True
