package calls

import (
	"math/rand/v2"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// Kinds are all kinds of call.
var Kinds = []Kind{
	{"put", func(c *call) { c.timeOp(putOp(oldKey())) }},
	{"put with prev_kv", func(c *call) { c.timeOp(putOp(oldKey(), clientv3.WithPrevKV())) }},
	{"guarded update", func(c *call) {
		key := oldKey()
		c.timeOp(guardedOp(key, c.put(c.client, key), putOp(key), clientv3.OpGet(key)))
	}},
	{"guarded update that fails", func(c *call) {
		key := oldKey()
		c.timeOp(guardedOp(key, 1, putOp(key), clientv3.OpGet(key)))
	}},
	{"put guarded by another key", func(c *call) {
		key := oldKey()
		c.timeOp(guardedOp(key, c.put(c.client, key), putOp(oldKey())))
	}},
	{"transaction of 10 puts", func(c *call) {
		var puts []clientv3.Op
		for _, i := range rand.Perm(Namespaces)[:10] {
			puts = append(puts, putOp(Namespace(i)+"0"))
		}
		c.timeOp(clientv3.OpTxn(nil, puts, nil))
	}},
	{"transaction of 50 gets", func(c *call) {
		var gets []clientv3.Op
		for range 50 {
			gets = append(gets, clientv3.OpGet(oldKey()))
		}
		c.timeOp(clientv3.OpTxn(nil, gets, nil))
	}},
	{"delete", func(c *call) {
		key := newKey()
		c.put(c.client, key)
		c.timeOp(clientv3.OpDelete(key))
	}},
	{"delete of a small prefix", func(c *call) {
		key := newKey()
		c.put(c.client, key+"/a")
		c.put(c.client, key+"/b")
		c.timeOp(clientv3.OpDelete(key, clientv3.WithPrefix()))
	}},

	{"get", read(oldKey)},
	{"serializable get", read(oldKey, clientv3.WithSerializable())},
	{"list of 8", read(anyNamespace, clientv3.WithPrefix())},
	{"serializable list of 8", read(anyNamespace, clientv3.WithPrefix(), clientv3.WithSerializable())},
	{"first key of all", read(allNamespaces, clientv3.WithPrefix(), clientv3.WithLimit(1))},
	{"last key of all", read(allNamespaces, clientv3.WithLastKey()...)},
	{"page of 500", read(allNamespaces, clientv3.WithPrefix(), clientv3.WithLimit(500))},
	{"count", read(allNamespaces, clientv3.WithPrefix(), clientv3.WithCountOnly())},
	{"all keys without values", read(allNamespaces, clientv3.WithPrefix(), clientv3.WithKeysOnly())},

	{"grant", func(c *call) { c.time(func() { c.grant() }) }},
	{"put with a new lease", func(c *call) {
		id := c.grant()
		c.timeOp(putOp(newKey(), clientv3.WithLease(id)))
		c.revoke(id)
	}},
	{"keep-alive on a new stream", func(c *call) {
		id := c.leaseWithKey()
		c.time(func() { c.check(c.client.KeepAliveOnce(c.ctx, id)) })
		c.revoke(id)
	}},
	{"time to live with keys", func(c *call) {
		id := c.leaseWithKey()
		c.time(func() { c.check(c.client.TimeToLive(c.ctx, id, clientv3.WithAttachedKeys())) })
		c.revoke(id)
	}},
	{"revoke", func(c *call) {
		id := c.leaseWithKey()
		c.time(func() { c.revoke(id) })
	}},

	{"new watch", func(c *call) { c.time(func() { c.watch(oldKey()) }) }},
	{"watch of all keys, from 20 writes ago", func(c *call) {
		first := c.put(c.other, oldKey())
		for range 19 {
			c.put(c.other, oldKey())
		}
		c.time(func() { c.await(c.watch(prefix, clientv3.WithPrefix(), clientv3.WithRev(first))) })
	}},
	{"put to event, one key", func(c *call) {
		key := oldKey()
		w := c.watch(key)
		c.time(func() { putToEvent(c, key, w) })
	}},
	{"put to event, all keys", func(c *call) {
		w := c.watch(prefix, clientv3.WithPrefix(), clientv3.WithPrevKV())
		putToEvent(c, oldKey(), w)
		c.put(c.other, "/elsewhere")
		c.time(func() { putToEvent(c, oldKey(), w) })
	}},
	{"progress up to a write elsewhere", func(c *call) {
		w := c.watch(prefix, clientv3.WithPrefix())
		putToEvent(c, oldKey(), w)
		revision := c.put(c.other, "/elsewhere")
		c.check(c.client.Get(c.ctx, "/elsewhere"))
		c.time(func() { c.awaitProgress(w, revision) })
	}},

	{"session, lock, unlock, close", func(c *call) {
		c.time(func() {
			c.withMutex(func(m *concurrency.Mutex) {
				c.check(nil, m.Lock(c.ctx))
				c.check(nil, m.Unlock(c.ctx))
			})
		})
	}},
	{"lock of a session", func(c *call) {
		c.withMutex(func(m *concurrency.Mutex) { c.time(func() { c.check(nil, m.Lock(c.ctx)) }) })
	}},
	{"8 transfers between two keys", func(c *call) {
		a, b := oldKey(), oldKey()
		swap := func(s concurrency.STM) error {
			x, y := s.Get(a), s.Get(b)
			s.Put(a, y)
			s.Put(b, x)
			return nil
		}
		c.timeEight(func(client *clientv3.Client) {
			c.check(concurrency.NewSTM(client, swap, concurrency.WithAbortContext(c.ctx)))
		})
	}},
	{"8 transactions put the same two keys", func(c *call) {
		puts := clientv3.OpTxn(nil, []clientv3.Op{putOp(Namespace(0) + "0"), putOp(Namespace(Namespaces-1) + "0")}, nil)
		c.timeEight(func(client *clientv3.Client) { c.check(client.Do(c.ctx, puts)) })
	}},

	{"status", func(c *call) { c.time(func() { c.check(c.client.Status(c.ctx, c.client.Endpoints()[0])) }) }},
	{"member list", func(c *call) { c.time(func() { c.check(c.client.MemberList(c.ctx)) }) }},
}

func putOp(key string, options ...clientv3.OpOption) clientv3.Op {
	return clientv3.OpPut(key, value, options...)
}

func guardedOp(key string, revision int64, then clientv3.Op, otherwise ...clientv3.Op) clientv3.Op {
	guard := clientv3.Compare(clientv3.ModRevision(key), "=", revision)
	return clientv3.OpTxn([]clientv3.Cmp{guard}, []clientv3.Op{then}, otherwise)
}

// read writes at another node first, so that no node can repeat its last answer.
func read(key func() string, options ...clientv3.OpOption) func(*call) {
	return func(c *call) {
		c.put(c.other, oldKey())
		c.timeOp(clientv3.OpGet(key(), options...))
	}
}

func putToEvent(c *call, key string, w clientv3.WatchChan) {
	c.put(c.other, key)
	c.await(w)
}
