"""Prints the HTTP status of a write through Django, and then that of a write while another connection holds the write lock."""

import os
import sqlite3

import django
import django_settings
from django.db import connection
from django.http import HttpResponse
from django.test import Client
from django.urls import path


def write(request):
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO note(text) VALUES('from Django')")
    return HttpResponse()


django_settings.MIDDLEWARE, django_settings.ROOT_URLCONF = ["django_middleware.Balanced"], "__main__"
django_settings.ALLOWED_HOSTS = ["testserver"]
django.setup()
urlpatterns = [path("", write)]

while (status := Client().get("/").status_code) == 503:  # as a balancer does, while the node catches up
    pass
print(status)

other = sqlite3.connect(os.environ["DQLITE_DATABASE"], timeout=60)
other.execute("BEGIN IMMEDIATE")
connection.cursor().execute("PRAGMA busy_timeout = 1")
print(Client().get("/").status_code)
