"""A slow network link to the Unix socket of a PostgreSQL server."""

import asyncio
import contextlib
import os
import threading

import processes


class SlowLink:
    """Clients connect to the socket directory `sockets`.  Answers arrive `delay` seconds late; it may be changed."""

    def __init__(self, cluster, delay=0.0):
        self.delay = delay
        self.bytes = 0  # that have passed, in both directions
        self.sockets = processes.new_dir("link", cluster.user, 0o700)
        self._name = f".s.PGSQL.{cluster.port}"
        self.lead_to(cluster)
        self._ready = threading.Event()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._serve()), daemon=True)

    def lead_to(self, cluster):
        """New connections go to this server."""
        self._target = os.path.join(cluster.sockets, f".s.PGSQL.{cluster.port}")

    def __enter__(self):
        self._thread.start()
        assert self._ready.wait(60)
        return self

    def __exit__(self, *_):
        self._loop.call_soon_threadsafe(self._stop.set)
        self._thread.join(60)

    async def _serve(self):
        self._loop, self._stop = asyncio.get_running_loop(), asyncio.Event()
        server = await asyncio.start_unix_server(self._connect, os.path.join(self.sockets, self._name))
        os.chmod(os.path.join(self.sockets, self._name), 0o777)  # the directory keeps other users out
        self._ready.set()
        await self._stop.wait()
        server.close()

    async def _connect(self, from_client, to_client):
        with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(to_client):
            from_server, to_server = await asyncio.open_unix_connection(self._target, limit=1 << 20)
            await asyncio.gather(self._pass(from_client, to_server, False), self._pass(from_server, to_client, True))

    async def _pass(self, reader, writer, delayed):
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(1 << 20):
                self.bytes += len(data)
                await asyncio.sleep(self.delay if delayed else 0)
                writer.write(data)
                await writer.drain()
