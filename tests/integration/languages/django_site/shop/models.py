from django.db import models


class Order(models.Model):
    pass


class Stock(models.Model):
    count = models.IntegerField()
