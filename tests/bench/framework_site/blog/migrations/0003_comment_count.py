from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("blog", "0002_comments")]
    operations = [
        migrations.AddField("Article", "comment_count", models.PositiveIntegerField(default=0)),
        migrations.AddIndex("Comment", models.Index(fields=["article", "-created"], name="newest_comments")),
    ]
