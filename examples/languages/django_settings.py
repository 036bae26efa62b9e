"""Settings of Django 5.1 or later for a replicated database.

    dqlite-run --database /var/lib/app/app.db --listen 10.0.0.1 --tls /etc/dqlite/notes.key -- django-admin migrate --settings=django_settings

Run migrations once, on any machine. The server may have any number of processes and threads.
"""

import os

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": os.environ["DQLITE_DATABASE"],
        "OPTIONS": {"transaction_mode": "IMMEDIATE"},  # transactions wait for each other instead of failing
    }
}

INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
SECRET_KEY = "not for production"
USE_TZ = True
