package client_test

import (
	"fmt"
	"iter"
	"sync/atomic"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// meteredClient counts the bytes that it receives.
type meteredClient struct {
	*client.Client
	received atomic.Int64
}

type meteredDialer struct {
	router.Dialer
	received *atomic.Int64
}

type meteredHandler struct {
	router.StreamHandler
	received *atomic.Int64
}

func (d meteredDialer) Open(address string, h router.StreamHandler) router.Stream {
	return d.Dialer.Open(address, meteredHandler{h, d.received})
}

func (h meteredHandler) Received(frame []byte) {
	h.received.Add(int64(len(frame)))
	h.StreamHandler.Received(frame)
}

func openMetered(t testing.TB, cluster *routertest.Cluster) *meteredClient {
	c := new(meteredClient)
	c.Client = must(client.Open(t.Context(), client.Options{Endpoints: []string{cluster.AddressOf(1)}, Logger: quiet(),
		Dialer: meteredDialer{&routertest.Direct{Cluster: cluster}, &c.received}}))
	t.Cleanup(func() { check(c.Close()) })
	return c
}

// cost returns the requests that f makes, and the bytes that arrive meanwhile.
func (c *meteredClient) cost(f func()) (requests, bytes int) {
	operations, received := c.Router().Stats().Operations, c.received.Load()
	f()
	return int(c.Router().Stats().Operations - operations), int(c.received.Load() - received)
}

// rowKey returns the key of row i of n, which are spread evenly over the first byte.
func rowKey(i, n int) []byte { return fmt.Appendf([]byte{byte(i * 256 / n)}, "%06d", i) }

func putRows(t testing.TB, c *client.Client, n, size int) {
	pairs, value := make([]client.KeyValue, n), make([]byte, size)
	for i := range pairs {
		pairs[i] = client.KeyValue{Key: rowKey(i, n), Value: value}
	}
	if _, errs := c.MultiPut(t.Context(), pairs); errs != nil {
		t.Fatal(errs)
	}
}

func countRows(rows iter.Seq2[client.KeyValue, error]) (n int) {
	for _, err := range rows {
		check(err)
		n++
	}
	return n
}

// A simulated node ends a page with the row that crosses its size.
func TestAScanThatIsLeftEarlyFetchesOneSmallPage(t *testing.T) {
	for _, x := range []struct{ shards, rows, size, bytesMax int }{
		{1, 600, 10 << 10, 75 << 10}, {8, 600, 10 << 10, 75 << 10}, {1, 4000, 10, 8 << 10}, {8, 4000, 10, 8 << 10},
	} {
		c, ctx := openMetered(t, routertest.NewCluster(1, 3, x.shards)), t.Context()
		putRows(t, c.Client, x.rows, x.size)
		newest := must(c.Revision(ctx))
		for _, o := range []client.ScanOptions{{}, {Reverse: true}, {Limit: 1500}} {
			stale := o
			stale.Stale = true
			for name, rows := range map[string]iter.Seq2[client.KeyValue, error]{ //order-free: independent cases
				"Scan":                c.Scan(ctx, o),
				"a stale Scan":        c.Scan(ctx, stale),
				"a Tx's first read":   must(c.Begin(ctx)).Scan(o),
				"a Tx's further read": must(c.Begin(ctx, client.AtRevision(newest))).Scan(o),
			} {
				// Beside the page there may be a refused request for one shard, and a question for the revision.
				requests, bytes := c.cost(func() { check(firstError(rows)) })
				if requests > 3 || bytes > x.bytesMax {
					t.Errorf("%+v, %s with %+v: %d requests, %d bytes", x, name, o, requests, bytes)
				}
			}
		}
	}
}

func TestSmallPagesCostALongScanFewRequests(t *testing.T) {
	for _, x := range []struct{ shards, rows, size, more int }{
		{1, 500, 10, 1}, {1, 5500, 10, -1}, {4, 5500, 10, 0}, {1, 1000, 10 << 10, 2},
	} {
		c := openMetered(t, routertest.NewCluster(1, 3, x.shards))
		putRows(t, c.Client, x.rows, x.size)
		requests := func(o client.ScanOptions) int {
			n, _ := c.cost(func() {
				if rows := countRows(c.Scan(t.Context(), o)); rows != x.rows {
					t.Errorf("%+v: %d rows", x, rows)
				}
			})
			return n
		}
		growing, full := requests(client.ScanOptions{}), requests(client.ScanOptions{PageRows: 1000})
		if growing > full+x.more {
			t.Errorf("%+v: %d requests, and %d with pages of 1,000 rows", x, growing, full)
		}
	}
}

func TestASmallLimitTakesOneRequest(t *testing.T) {
	c := openMetered(t, routertest.NewCluster(1, 3, 1))
	putRows(t, c.Client, 1500, shard.PageBytesMax/2000)
	if requests, _ := c.cost(func() { countRows(c.Scan(t.Context(), client.ScanOptions{Limit: 1000})) }); requests != 1 {
		t.Errorf("%d requests", requests)
	}
}
