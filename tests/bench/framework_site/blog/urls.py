from django.urls import path

from blog import views

urlpatterns = [
    path("", views.index),
    path("articles/<int:key>/", views.article, name="article"),
    path("articles/<int:key>/comments/", views.add_comment, name="add_comment"),
    path("totals/", views.totals),
]
handler500 = views.server_error
