"""Responds with 503 if a load balancer can safely retry the request. Put `django_middleware.Balanced` first in MIDDLEWARE."""

from collections.abc import Callable

from django.http import HttpRequest, HttpResponse

# These errors mean that nothing was written, so a retry is safe: NOT_LEADER, NO_QUORUM, NOT_COMMITTED, SQLITE_BUSY.
WITHOUT_EFFECT = (10248, 10245, 10762, 5)
# A failed read can follow a COMMIT of the same request, so it is retried only if the request does not write.
READ_UNCONFIRMED = 11530


class Balanced:
    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]):
        self.get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        return self.get_response(request)

    def process_exception(self, request: HttpRequest, error: Exception) -> HttpResponse | None:
        code = getattr(error.__cause__, "sqlite_errorcode", None)
        has_no_effect = code in WITHOUT_EFFECT or (code == READ_UNCONFIRMED and request.method in ("GET", "HEAD"))
        return HttpResponse(str(error), status=503) if has_no_effect else None
