"""A data migration that adds a row each time it runs. The variable BEFORE_STOCK is Python code that runs first."""

import os

from django.db import migrations


def add_stock(apps, editor):
    exec(os.environ.get("BEFORE_STOCK", ""))
    apps.get_model("shop", "Stock").objects.create(count=0)


class Migration(migrations.Migration):
    atomic = False  # so that the write lock does not serialize the migrators
    dependencies = [("shop", "0001_initial")]
    operations = [migrations.RunPython(add_stock)]
