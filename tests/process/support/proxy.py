"""A proxy in front of a node, which the node names in `advertise=`. It delays all bytes, can hold them back, and counts proposals."""

import asyncio
import collections
import struct
import threading

from processes import free_port

# See codec/sharing.h.
PREAMBLE = b"dqshare\0"
FRAME_HEAD = struct.Struct("<IIB")
ACQUIRE, PROPOSAL = 4, 16

HELD_POLL_S = 0.02


class Proxy:
    """`proposals` counts the Proposal messages that followers have sent to the node without TLS. `pipelined` counts
    those that were not the first of their lease."""

    def __init__(self, target_port, round_trip_ms):
        self.port = free_port()
        self.proposals = self.pipelined = 0
        self.target_port = target_port
        self.delay_s = round_trip_ms / 2000
        self.ends = set()
        self._is_held = None
        self.loop = asyncio.new_event_loop()
        self._server = self.loop.run_until_complete(self.loop.create_server(lambda: Accepted(self), "127.0.0.1", self.port))
        self._thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self._thread.start()

    def cut(self):
        """Breaks all connections. Delayed bytes are lost."""
        self.loop.call_soon_threadsafe(self._abort_all)

    def hold(self, is_held):
        """Delivers nothing on the present and future connections for which `is_held(port of the client)` is true, as in
        a network partition. `hold(None)` delivers all that was held back."""
        self._is_held = is_held

    def holds(self, client_port):
        is_held = self._is_held  # another thread may change it
        return is_held is not None and is_held(client_port)

    def end(self):
        asyncio.run_coroutine_threadsafe(self._close(), self.loop).result()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join()
        self.loop.close()

    def _abort_all(self):
        for end in list(self.ends):
            end.transport.abort()

    async def _close(self):
        self._server.close()
        while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(tasks)
        self._abort_all()


class End(asyncio.Protocol):
    """One of the two sockets of a connection. What it receives is sent on the other one after the delay."""

    def __init__(self, proxy, other=None):
        self.proxy, self.other = proxy, other
        self._delayed = collections.deque()  # None stands for the end of the stream
        self._due = 0  # how many of these have had their delay

    def connection_made(self, transport):
        self.transport = transport
        self.proxy.ends.add(self)
        peer = transport.get_extra_info("peername")  # None if the connection is already reset
        self.client_port = peer[1] if peer else 0
        if self.other:
            self.client_port = self.other.client_port

    def data_received(self, data):
        self._delayed.append(data)
        self.proxy.loop.call_later(self.proxy.delay_s, self._end_delay)

    def connection_lost(self, _):
        self.proxy.ends.remove(self)
        End.data_received(self, None)

    def _end_delay(self):
        self._due += 1
        if self._due == 1:  # otherwise a call of `_deliver` is scheduled already
            self._deliver()

    def _deliver(self):
        if self.other is None:  # still connecting
            if not self.transport.is_closing():
                self.proxy.loop.call_later(self.proxy.delay_s, self._deliver)
            return
        if self.proxy.holds(self.client_port):
            self.proxy.loop.call_later(HELD_POLL_S, self._deliver)
            return
        due, self._due = self._due, 0
        for _ in range(due):
            self._pass_on(self._delayed.popleft())

    def _pass_on(self, data):
        if self.other.transport.is_closing():
            return
        if data is None:
            self.other.transport.close()
        else:
            self.other.transport.write(data)


class Accepted(End):
    """The end toward the client, which reads the requests of a follower."""

    def connection_made(self, transport):
        super().connection_made(transport)
        self._unread = bytearray()  # None if the client uses another protocol
        self._offset = len(PREAMBLE)  # of the next frame
        self._has_proposed = False  # under the current lease
        self._connecting = self.proxy.loop.create_task(self._connect())

    async def _connect(self):
        try:
            _, self.other = await self.proxy.loop.create_connection(lambda: End(self.proxy, self), "127.0.0.1", self.proxy.target_port)
        except OSError:
            return self.transport.abort()
        if self.transport.is_closing():
            self.other.transport.close()

    def data_received(self, data):
        super().data_received(data)
        if self._unread is None:
            return
        self._unread += data
        if not PREAMBLE.startswith(self._unread[:len(PREAMBLE)]):
            self._unread = None
            return
        while len(self._unread) >= self._offset + FRAME_HEAD.size:
            size, _, kind = FRAME_HEAD.unpack_from(self._unread, self._offset)
            self._offset += FRAME_HEAD.size + size
            self._count(kind)
        done = min(self._offset, len(self._unread))
        del self._unread[len(PREAMBLE):done]
        self._offset -= max(0, done - len(PREAMBLE))

    def _count(self, kind):
        if kind == PROPOSAL:
            self.proxy.proposals += 1
            self.proxy.pipelined += self._has_proposed
        if kind in (ACQUIRE, PROPOSAL):
            self._has_proposed = kind == PROPOSAL
