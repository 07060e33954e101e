"""Uses ETCD_ENDPOINTS with python-etcd3, which shares no code with Go's client. Prints as `go test -v` does."""

import os
import signal
import sys
import traceback

import etcd3


def test_put_and_get(a, b):
    a.put("python/kv/1", "old")
    revision = a.put("python/kv/1", "new").header.revision
    a.put("python/kv/2", "other")
    value, meta = b.get("python/kv/1")
    assert (value, meta.version, meta.mod_revision) == (b"new", 2, revision)
    assert [value for value, _ in b.get_prefix("python/kv/")] == [b"new", b"other"]
    assert not b.replace("python/kv/1", "old", "newer")
    assert b.replace("python/kv/1", "new", "newer")


def test_watch(a, b):
    events, cancel = b.watch_prefix("python/watch/", prev_kv=True)
    lease = a.lease(60)
    a.put("python/watch/key", "value", lease=lease)
    lease.revoke()
    put, delete = next(events), next(events)
    cancel()
    assert isinstance(put, etcd3.events.PutEvent) and (put.value, put.lease) == (b"value", lease.id)
    assert isinstance(delete, etcd3.events.DeleteEvent) and delete.prev_value == b"value"


def test_lock(a, b):
    first, second = a.lock("python", ttl=60), b.lock("python", ttl=60)
    assert first.acquire()
    assert first.refresh()[0].TTL == 60
    assert not second.acquire(timeout=0)
    assert first.release()
    assert second.acquire()
    assert second.is_acquired() and not first.is_acquired()


def test_status(a, b):
    assert a.status().leader.id in [member.id for member in b.members]


def main():
    signal.alarm(120)  # a watch has no timeout
    endpoints = os.environ["ETCD_ENDPOINTS"].split(",")
    a, b = (etcd3.client(*endpoints[i].split(":"), timeout=30) for i in (0, -1))
    code = 0
    for test in test_put_and_get, test_watch, test_lock, test_status:
        print("=== RUN  ", test.__name__)
        try:
            test(a, b)
            print("--- PASS:", test.__name__)
        except Exception:
            traceback.print_exc()
            print("--- FAIL:", test.__name__)
            code = 1
    return code


sys.exit(main())
