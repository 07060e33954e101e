package bench

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

// expiringClient deletes each key a fixed time after its TTL.
type expiringClient struct {
	Client
	late   time.Duration
	goneAt sync.Map
}

func (c *expiringClient) PutWithTTL(_ context.Context, key, _ []byte, ttl time.Duration) error {
	c.goneAt.Store(string(key), time.Now().Add(ttl+c.late))
	time.Sleep(10 * time.Millisecond)
	return nil
}

func (c *expiringClient) Get(_ context.Context, key []byte, _ ...client.CallOption) (client.KeyValue, error) {
	if at, _ := c.goneAt.Load(string(key)); time.Now().Before(at.(time.Time)) {
		return client.KeyValue{}, nil
	}
	return client.KeyValue{}, client.ErrNotFound
}

func TestLatenessAndBacklog(t *testing.T) {
	c := Config{Workload: Put, Distribution: Uniform, Clients: 1, Keys: 1, Duration: 10 * time.Second,
		TTL: 2 * time.Second, Timeout: 5 * time.Second}
	synctest.Test(t, func(t *testing.T) {
		r := mustRun(t, t.Context(), &expiringClient{late: time.Second}, c)
		if f := r.Expiry; r.Errors > 0 || int(f.Lateness.P50) != 1000 || f.Backlog[1] != 0 || f.Backlog[9] != 100 {
			t.Errorf("%+v, %q", f, r.FirstErrors)
		}
		for late, want := range map[time.Duration]string{-time.Second: "before its TTL", time.Hour: "stopped expiring"} {
			r := mustRun(t, t.Context(), &expiringClient{late: late}, c)
			if r.Errors == 0 || !strings.Contains(r.FirstErrors[0], want) {
				t.Errorf("keys are %v late: %q", late, r.FirstErrors)
			}
		}
	})
	if _, err := Run(t.Context(), newFakeClient(), c); err == nil {
		t.Error("a client without TTLs has run")
	}
	if c.Workload = Get; c.Check() == nil {
		t.Error("gets take a TTL")
	}
}
