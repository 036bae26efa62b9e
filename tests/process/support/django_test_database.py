"""Creates, uses and destroys a test database in n2, as Django's test runner does. Prints the databases of the node."""

import django
from django.apps import apps
from django.conf import settings
from django.db import connection

settings.configure(INSTALLED_APPS=["django.contrib.contenttypes"],
                   DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "n2/site.db", "TEST": {"NAME": "n2/test.db"}}})
django.setup()

connection.creation.create_test_db(verbosity=0)
apps.get_model("contenttypes", "ContentType").objects.create(app_label="unique", model="row")
print(*connection.cursor().execute("SELECT name FROM dqlite_databases").fetchall())
connection.creation.destroy_test_db("n2/site.db", verbosity=0)
