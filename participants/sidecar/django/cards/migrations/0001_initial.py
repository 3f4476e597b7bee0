# mypy: allow-subclassing-any
"""The tables, which have nothing that is specific to Lockstep, and the first program."""

from typing import Any

from django.db import migrations, models


def add_program(apps: Any, _editor: Any) -> None:
    apps.get_model("cards", "Program").objects.create(id=1, name="Standard")


class Migration(migrations.Migration):
    initial = True
    operations = (
        migrations.CreateModel("Program", [
            ("id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")),
            ("name", models.CharField(max_length=50)),
        ]),
        migrations.CreateModel("Card", [
            ("id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")),
            ("program", models.ForeignKey("cards.Program", on_delete=models.PROTECT)),
            ("owner", models.CharField(max_length=100)),
            ("active", models.BooleanField(default=True)),
            ("balance", models.DecimalField(max_digits=12, decimal_places=2, default=0)),
        ]),
        migrations.AddConstraint("Card", models.CheckConstraint(condition=models.Q(balance__gte=0), name="balance_not_negative")),
        migrations.RunPython(add_program),
    )
