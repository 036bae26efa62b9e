"""Each page also reads the visitor's session and user."""

import sys

from django.contrib.auth.decorators import login_required
from django.db.models import F, Sum
from django.forms import modelform_factory
from django.http import HttpRequest, HttpResponse, HttpResponseBadRequest, HttpResponseForbidden, HttpResponseServerError, JsonResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.views.decorators.http import require_POST

from blog.models import Article, Comment

CommentForm = modelform_factory(Comment, fields=["body"])


@login_required
def index(request: HttpRequest) -> HttpResponse:
    return render(request, "index.html", {"articles": Article.objects.select_related("author").order_by("-id")[:10]})


@login_required
def article(request: HttpRequest, key: int) -> HttpResponse:
    found = get_object_or_404(Article.objects.select_related("author"), pk=key)
    comments = found.comment_set.select_related("author").order_by("-created")[:3]
    return render(request, "article.html", {"article": found, "comments": comments})


@require_POST
def add_comment(request: HttpRequest, key: int) -> HttpResponse:
    if not request.user.is_authenticated:
        return HttpResponseForbidden()  # a redirect to the login page would have the status of a success

    form = CommentForm(request.POST, instance=Comment(article=get_object_or_404(Article, pk=key), author=request.user))
    if not form.is_valid():
        return HttpResponseBadRequest(form.errors.as_text())

    form.save()
    Article.objects.filter(pk=key).update(comment_count=F("comment_count") + 1)
    return redirect("article", key)


def totals(request: HttpRequest) -> HttpResponse:
    return JsonResponse({"comments": Comment.objects.count(), **Article.objects.aggregate(counted=Sum("comment_count"))})


def server_error(request: HttpRequest) -> HttpResponse:
    """Tells the benchmark why the request failed."""
    return HttpResponseServerError(repr(sys.exception()))
