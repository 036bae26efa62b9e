from django.conf import settings
from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("blog", "0001_initial")]
    operations = [
        migrations.CreateModel("Comment", [
            ("id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")),
            ("article", models.ForeignKey("blog.Article", models.CASCADE)),
            ("author", models.ForeignKey(settings.AUTH_USER_MODEL, models.CASCADE)),
            ("body", models.TextField()),
            ("created", models.DateTimeField(auto_now_add=True)),
        ]),
    ]
