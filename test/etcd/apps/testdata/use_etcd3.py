# Follows the lines of the manual that create the client.
import io
import os
import sys

assert client.put_if_not_exists("app/key", "old") and not client.put_if_not_exists("app/key", "other")
assert client.replace("app/key", "old", "new")
assert client.get("app/key")[0] == b"new"

events, _ = client.watch_prefix("app/")
lease = client.lease(6)
client.put("app/leased", "value", lease=lease)
assert lease.refresh()[0].TTL == 6 and list(lease.keys) == [b"app/leased"]
assert [value for value, _ in client.get_prefix("app/", sort_order="descend", sort_target="mod")] == [b"value", b"new"]
put, expiry = next(events), next(events)
assert put.value == b"value" and isinstance(expiry, etcd3.events.DeleteEvent), (put, expiry)

with client.lock("example") as lock:
    assert lock.is_acquired() and not client.lock("example").acquire(timeout=0)

assert len(list(client.members)) == 3 and client.status().leader
if "root" in sys.argv:
    assert list(client.list_alarms()) == []
    client.defragment()
    snapshot = io.BytesIO()
    client.snapshot(snapshot)
    assert b"app/key" in snapshot.getvalue()
assert client.delete_prefix("app/").deleted == 1
print("done", flush=True)
os._exit(0)  # the thread of the watch does not end
