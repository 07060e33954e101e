package clitest

import (
	"context"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// NewStore returns an empty cluster in memory, with one node and one shard for keys. Its first write gets revision 4.
func NewStore() *routertest.Cluster { return routertest.NewCluster(1, 1, 1) }

// Intercept makes the store call f before each command about keys. f may change the command. An error is the answer.
func (c Command) Intercept(f func(*shard.Command) error) {
	c.Store.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
		if cmd.System() {
			return shard.Response{}, false
		}
		err := f(cmd)
		return shard.Response{Err: err}, err != nil
	}
}

// Fail makes err the store's answer to every command about keys.
func (c Command) Fail(err error) { c.Intercept(func(*shard.Command) error { return err }) }

// Value returns the value of a key in the store, or "".
func (c Command) Value(key string) string {
	value, _ := c.Store.Value(shard.UserKey([]byte(key)))
	return string(value)
}

// Put writes keys to the store, each with the value "v".
func (c Command) Put(keys ...string) {
	c.Store.Change(func() {
		for _, key := range keys {
			c.Store.Apply(&shard.Command{Kind: shard.KindPut, Key: shard.UserKey([]byte(key)), Value: []byte("v")})
		}
	})
}

// Keys returns the keys of the store, in order.
func (c Command) Keys(t *testing.T) (keys []string) {
	t.Helper()
	library, err := c.openClient(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	defer library.Close()
	for kv, err := range library.Scan(t.Context(), client.ScanOptions{KeysOnly: true}) {
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, string(kv.Key))
	}
	return keys
}

// openClient returns a client of the store. It sends no write twice, so ErrUndetermined ends a command at once.
func (c Command) openClient(ctx context.Context, timeout time.Duration) (*client.Client, error) {
	return client.Open(ctx, client.Options{Endpoints: []string{c.Store.AddressOf(1)}, Dialer: &routertest.Direct{Cluster: c.Store}, Timeout: timeout, MaxRetries: -1})
}
