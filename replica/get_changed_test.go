package replica

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestGetChanged(t *testing.T) {
	h := newTestStore(t, func(c *Config) { c.ReadsMax = 1 })
	_, meta := h.addShard(shard.MetaID, "\x01", "\x02")
	const key = "\x01policy"
	getChanged := func(known string) shard.Command {
		return shard.Command{Kind: shard.KindGetChanged, Key: []byte(key), Expect: []byte(known)}
	}
	if p := h.read(meta, getChanged("v1")); p.Err != nil || p.Result.Found {
		t.Errorf("without a record: %+v", p)
	}
	h.write(meta, key, "v2 secret")

	for known, want := range map[string]string{"v1": "v2 secret", "v2": "v2", "v2 secret and more": "v2 secret"} {
		h.send(target(shard.MetaID), get(key)) // takes the whole budget
		if p := h.read(meta, getChanged(known)); p.Err != nil || !p.Result.Found || string(p.Result.Value) != want {
			t.Errorf("for a node that knows %q: %+v", known, p)
		}
		h.checkIdle()
	}

	for _, c := range []shard.Command{getChanged("v1"), get(key), scan(key, key+"\x00"), scan("\x01node/", "\x01q")} {
		a, q := new(answer), request(target(shard.MetaID), c)
		h.store.Execute(q, a.to(t, q.ID))
		if p := a.response(t); !errors.As(p.Err, new(*shard.DeniedError)) && !errors.As(p.Err, new(*shard.InvalidError)) {
			t.Errorf("a client's %s returns %+v", c.Kind.Name(), p)
		}
	}
}
