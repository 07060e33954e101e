# Follows the lines of the manual that create the client.
import os

assert client.create("app/key", "old") and not client.create("app/key", "other")
assert client.replace("app/key", "old", "new") and not client.replace("app/key", "old", "newer")
assert client.get("app/key") == [b"new"]

events, _ = client.watch_prefix("app/")
lease = client.lease(60)
client.put("app/leased", "value", lease=lease)
assert lease.refresh() == 60 and lease.ttl() > 0 and lease.keys() == [b"app/leased"]
assert [value for value, _ in client.get_prefix("app/")] == [b"new", b"value"]
lease.revoke()
put, delete = next(events), next(events)
assert put["kv"]["value"] == b"value" and delete["type"] == "DELETE", (put, delete)

first, second = client.lock("example"), client.lock("example")
assert first.acquire() and not second.acquire()
assert first.release() and second.acquire()

assert len(client.members()) == 3 and client.status()["leader"]
assert client.delete_prefix("app/") and client.get("app/key") == []
print("done", flush=True)
os._exit(0)  # the thread of the watch does not end
