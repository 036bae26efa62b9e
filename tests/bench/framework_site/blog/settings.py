"""The usual settings of a Django site, with persistent connections and a transaction for each request.

DATABASE is the path of a SQLite file, or a connection string of PostgreSQL. The site does not know whether a file is replicated.
"""

import os


def database_at(location: str) -> dict[str, object]:
    if location.startswith("/"):
        options = {"transaction_mode": "IMMEDIATE", "init_command": "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL"}
        return {"ENGINE": "django.db.backends.sqlite3", "NAME": location, "OPTIONS": options}

    options = dict(word.split("=") for word in location.split())
    return {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}


DATABASES = {"default": {**database_at(os.environ["DATABASE"]), "ATOMIC_REQUESTS": True, "CONN_MAX_AGE": None}}

INSTALLED_APPS = [
    "django.contrib.admin",
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.flatpages",
    "django.contrib.messages",
    "django.contrib.redirects",
    "django.contrib.sessions",
    "django.contrib.sites",
    "blog",
]
MIDDLEWARE = [
    "django.middleware.security.SecurityMiddleware",
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.common.CommonMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
    "django.middleware.clickjacking.XFrameOptionsMiddleware",
]
CONTEXT_PROCESSORS = [
    "django.template.context_processors.request",
    "django.contrib.auth.context_processors.auth",
    "django.contrib.messages.context_processors.messages",
]
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True, "OPTIONS": {"context_processors": CONTEXT_PROCESSORS}}]

ALLOWED_HOSTS = ["localhost"]
ROOT_URLCONF = "blog.urls"
SECRET_KEY = os.environ["SECRET_KEY"]
SITE_ID = 1
TIME_ZONE = "UTC"
