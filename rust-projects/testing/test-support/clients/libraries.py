"""Tests Python libraries against the server at REDIS_PORT, whose password is REDIS_PASSWORD.

With KILL_MASTER=1, the server is a node of a cluster, and the last test kills the leader.
"""

import os
import signal
import time
import unittest

import limits
import redis
from django.conf import settings
from django.core.cache import caches

HOST, PORT, PASSWORD = "127.0.0.1", int(os.environ["REDIS_PORT"]), os.environ["REDIS_PASSWORD"]
HOUR = 3600
OPTIONS = {"password": PASSWORD, "decode_responses": True, "socket_timeout": 60}
URL = f"redis://{HOST}:{PORT}"

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"{URL}/1", "OPTIONS": {"PASSWORD": PASSWORD}}})


class Resp2(unittest.TestCase):
    protocol = 2

    def setUp(self):
        self.db = redis.Redis(HOST, PORT, protocol=self.protocol, **OPTIONS)
        self.db.flushall()

    def test_strings(self):
        self.db.mset({"a": 1, "b": 2})
        self.assertIsNone(self.db.set("a", "other", nx=True))
        self.assertEqual(self.db.mget("a", "c", "b"), ["1", None, "2"])
        self.db.set("session", "x", ex=HOUR)
        self.assertGreater(self.db.ttl("session"), 0)
        self.assertEqual(sorted(self.db.scan_iter(count=2)), ["a", "b", "session"])

    def test_only_the_owner_releases_a_lock(self):
        first, second = (self.db.lock("lock", timeout=HOUR, blocking=False) for _ in range(2))
        self.assertTrue(first.acquire())
        self.assertFalse(second.acquire())
        first.extend(HOUR)
        self.assertGreater(self.db.ttl("lock"), HOUR)
        self.assertRaises(redis.exceptions.LockNotOwnedError, second.do_release, "another token")
        first.release()
        self.assertTrue(second.acquire())

    def test_watch_detects_a_write_of_another_client(self):
        seen = []

        def double(pipe):
            seen.append(int(pipe.get("number")))
            if len(seen) == 1:
                self.db.set("number", 21)
            pipe.multi()
            pipe.set("number", 2 * seen[-1])

        self.db.set("number", 1)
        self.db.transaction(double, "number")
        self.assertEqual(self.db.get("number"), "42")


class Resp3(Resp2):
    protocol = 3


class Frameworks(unittest.TestCase):
    def test_django_cache(self):
        cache = caches["default"]
        cache.set_many({"page:1": {"title": "one"}, "page:2": None, "visits": 1}, HOUR)
        self.assertEqual(cache.get("page:1"), {"title": "one"})
        self.assertEqual(cache.incr("visits", 41), 42)
        self.assertEqual(cache.delete_pattern("page:*"), 2)
        with cache.lock("report", timeout=HOUR):
            self.assertTrue(cache.has_key("report"))
        self.assertFalse(cache.has_key("report"))

    def test_django_clears_only_its_own_database(self):
        cache, database_0 = caches["default"], redis.Redis(HOST, PORT, **OPTIONS)
        database_0.set("order", "kept")
        cache.set("page", "cached", HOUR)
        cache.clear()
        self.assertIsNone(cache.get("page"))
        self.assertEqual(database_0.get("order"), "kept")

    def test_rate_limiter_refuses_the_fourth_request(self):
        storage = limits.storage.RedisStorage(URL, password=PASSWORD)
        for strategy in ("fixed-window", "moving-window", "sliding-window-counter"):
            limiter = limits.strategies.STRATEGIES[strategy](storage)
            allowed = [limiter.hit(limits.parse("3/hour"), strategy) for _ in range(4)]
            self.assertEqual(allowed, [True, True, True, False], strategy)


def when_connected(request):
    """Repeats a request until the client has found a master. An election can take longer than the library's own retries."""
    deadline = time.monotonic() + 60
    while True:
        try:
            return request()
        except (redis.ConnectionError, redis.exceptions.ClusterDownError, redis.exceptions.RedisClusterException):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)


@unittest.skipUnless(os.environ.get("FAILOVER"), "needs a cluster")
class Failover(unittest.TestCase):
    def test_sentinel_and_cluster_clients_find_the_master(self):
        others = redis.Redis(HOST, PORT, **OPTIONS).sentinel_sentinels("keyproof")
        addresses = [(HOST, PORT)] + [(other["ip"], other["port"]) for other in others]
        clients = []
        for protocol in (2, 3):
            options = {"protocol": protocol, **OPTIONS}
            sentinel = redis.Sentinel(addresses, sentinel_kwargs=options, **options)
            clients += [sentinel.master_for("keyproof"), redis.RedisCluster(HOST, PORT, **options)]
        locks = [client.lock(f"lock:{number}", timeout=HOUR) for number, client in enumerate(clients)]
        for lock in locks:
            self.assertTrue(lock.acquire(blocking=False))
        os.kill(clients[0].info("server")["process_id"], signal.SIGKILL)
        for lock in locks:
            self.assertTrue(when_connected(lock.owned))
            lock.release()
            self.assertFalse(lock.locked())


unittest.main(defaultTest=["Resp2", "Resp3", "Frameworks", "Failover"])
