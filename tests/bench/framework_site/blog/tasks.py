"""The benchmark's commands. `python -m blog.tasks FUNCTION [NUMBER]...` prints the result as JSON."""

import importlib.metadata
import json
import platform
import sqlite3
import sys
import time

import django
from django.apps import apps
from django.contrib.auth import get_user_model
from django.core.management import call_command
from django.db import connection, transaction
from django.db.migrations.recorder import MigrationRecorder
from django.test import Client

COMMENTS_OF_AN_ARTICLE = 3


def versions() -> dict[str, str]:
    packages = {name: importlib.metadata.version(name) for name in ("Django", "gunicorn", "psycopg")}
    return {"Python": platform.python_version(), "its SQLite": sqlite3.sqlite_version, **packages}


def migrate() -> dict[str, object]:
    """Returns the times without the start of Python and Django."""
    connection.ensure_connection()
    begin, cpu_before = time.monotonic(), time.process_time()
    call_command("migrate", verbosity=0)
    elapsed_s, cpu_s = time.monotonic() - begin, time.process_time() - cpu_before

    return {"ms": 1000 * elapsed_s, "cpu_ms": 1000 * cpu_s, "migrations": len(MigrationRecorder(connection).applied_migrations())}


def log_in(user: object) -> str:
    client = Client()
    client.force_login(user)
    return client.session.session_key


def populate(articles: int, visitors: int) -> dict[str, object]:
    """Returns the key of a session for each visitor. Each article has a full page of comments, so that later rounds render no more."""
    call_command("migrate", verbosity=0)
    Article, Comment = apps.get_model("blog.Article"), apps.get_model("blog.Comment")

    with transaction.atomic():
        users = [get_user_model().objects.create_user(f"visitor{number}") for number in range(visitors)]
        created = Article.objects.bulk_create(
            Article(author=users[number % visitors], title=f"Article {number}", body="word " * 200, comment_count=COMMENTS_OF_AN_ARTICLE)
            for number in range(articles))
        Comment.objects.bulk_create(Comment(article=article, author=article.author, body="x" * 200) for article in created * COMMENTS_OF_AN_ARTICLE)
        sessions = [log_in(user) for user in users]

    if connection.vendor == "postgresql":  # otherwise its plans would change when autovacuum first runs
        connection.cursor().execute("ANALYZE")
    return {"sessions": sessions, "comments": articles * COMMENTS_OF_AN_ARTICLE}


if __name__ == "__main__":
    django.setup()
    task = {"migrate": migrate, "populate": populate}[sys.argv[1]]
    print(json.dumps({**task(*map(int, sys.argv[2:])), "versions": versions()}))
