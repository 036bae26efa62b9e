"""What haproxy.cfg asks of a Django application: put `django_middleware.Balanced` first in MIDDLEWARE."""

from collections.abc import Callable

from django.db import connection
from django.http import HttpRequest, HttpResponse

# With these codes nothing was written, so another node may be asked: NOT_LEADER, NO_QUORUM, NOT_COMMITTED, SQLITE_BUSY.
WITHOUT_EFFECT = (10248, 10245, 10762, 5)
# What the balancer asks. A node that is new takes writes, too, and leads from the first one on.
GOOD_STATES = {"/leader": ("leader", "new"), "/up": ("leader", "follower", "new")}


class Balanced:
    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]):
        self.get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        if request.path not in GOOD_STATES:
            return self.get_response(request)
        with connection.cursor() as cursor:
            cursor.execute("SELECT value FROM dqlite_status WHERE name = 'state'")
            state = cursor.fetchone()[0]
        return HttpResponse(state, status=200 if state in GOOD_STATES[request.path] else 503)

    def process_exception(self, _: HttpRequest, error: Exception) -> HttpResponse | None:
        has_no_effect = getattr(error.__cause__, "sqlite_errorcode", None) in WITHOUT_EFFECT
        return HttpResponse(str(error), status=503) if has_no_effect else None
