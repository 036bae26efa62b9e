"""Requests through Django:  DQLITE_DATABASE=FILE DJANGO_SETTINGS_MODULE=django_settings in_django.py own|same"""

import sys
from collections.abc import Callable

import django
from django.db import OperationalError, connection, models, transaction

import django_settings
import load

django_settings.DATABASES["default"]["OPTIONS"].clear()  # the test counts the conflicts of transactions that begin with a plain BEGIN
django.setup()


class Page(models.Model):
    hits = models.IntegerField(default=0)
    body = models.TextField()

    class Meta:
        app_label = "requests"
        db_table = "page"


class Event(models.Model):
    body = models.TextField()

    class Meta:
        app_label = "requests"


class Server:
    def __init__(self, work: Callable[[], None]):
        self.work = work
        connection.ensure_connection()

    def increment(self, key: int) -> None:
        with transaction.atomic():
            page = Page.objects.get(pk=key)
            self.work()
            page.hits += 1
            page.save()

    def append(self) -> None:
        with transaction.atomic():
            Event.objects.create(body=load.BODY)

    def close(self) -> None:
        connection.close()


with connection.schema_editor() as editor:
    editor.create_model(Page)
    editor.create_model(Event)
Page.objects.bulk_create(Page(body=load.BODY) for _ in range(load.ROWS))
load.serve(Server, OperationalError, sys.argv[1])
