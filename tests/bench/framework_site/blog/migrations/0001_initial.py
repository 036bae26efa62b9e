from django.conf import settings
from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    dependencies = [migrations.swappable_dependency(settings.AUTH_USER_MODEL)]
    operations = [
        migrations.CreateModel("Article", [
            ("id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")),
            ("author", models.ForeignKey(settings.AUTH_USER_MODEL, models.CASCADE)),
            ("title", models.CharField(max_length=200)),
            ("body", models.TextField()),
        ]),
    ]
