package probe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// pollInterval is the time between two looks at something that is awaited.
	pollInterval = 250 * time.Millisecond
	// callTimeout is that of etcdctl. An event that is older does not count either.
	callTimeout = 5 * time.Second
	// leaseTTL is the shortest of both stores. expiryTimeout allows for a new leader, which begins the time to live again.
	leaseTTL      = 2 * time.Second
	expiryTimeout = 20 * time.Second
	listLimit     = 100
)

// Probe calls one node. It is safe for concurrent use.
type Probe struct {
	record
	client  *clientv3.Client
	keys    []string // in their order
	stop    context.CancelFunc
	running sync.WaitGroup
}

// Prefixes returns a prefix in each shard of `kiloraft init --shards`, for up to 128 shards.
func Prefixes(shards int) (prefixes []string) {
	for i := range shards {
		prefixes = append(prefixes, string([]byte{byte((2*i + 1) * 128 / shards)}))
	}
	return prefixes
}

// Start starts a Probe, which writes keys that begin with one of the sorted prefixes and "probe". Stop closes the client.
// The interval between its calls is also the outage of a node that serves all the time.
func Start(client *clientv3.Client, prefixes []string, interval time.Duration) *Probe {
	ctx, stop := context.WithCancel(context.Background())
	p := &Probe{record: newRecord(len(prefixes)), client: client, stop: stop}
	for _, prefix := range prefixes {
		p.keys = append(p.keys, prefix+"probe")
	}
	p.running.Go(func() { p.watch(ctx) })
	p.running.Go(func() {
		for round := 0; ctx.Err() == nil; round++ {
			p.beginCalls(ctx, p.keys[round%len(p.keys)])
			sleep(ctx, interval)
		}
	})
	return p
}

// Stop ends all calls. The results stay.
func (p *Probe) Stop() {
	p.stop()
	p.running.Wait()
	_ = p.client.Close()
}

// Await waits until nothing is Missing. If ctx ends before, the error says what is.
func (p *Probe) Await(ctx context.Context, since time.Time) error {
	for {
		err := p.Missing(since)
		if err == nil || ctx.Err() != nil {
			return err
		}
		sleep(ctx, pollInterval)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// beginCalls begins each call once. The keys of its leases follow leaseKey.
func (p *Probe) beginCalls(ctx context.Context, leaseKey string) {
	began := time.Now()
	begin := func(s series, timeout time.Duration, call func(context.Context) error) {
		p.running.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			err := call(ctx)
			p.note(s, began, time.Now(), err)
		})
	}
	for i, key := range p.keys {
		begin(series{Put, i}, callTimeout, func(ctx context.Context) error {
			_, err := p.client.Put(ctx, key, strconv.FormatInt(began.UnixNano(), 10))
			return err
		})
	}
	begin(series{call: List}, callTimeout, p.list)
	begin(series{call: Revoke}, callTimeout, func(ctx context.Context) error { return p.revoke(ctx, leaseKey) })
	begin(series{call: Expiry}, expiryTimeout, func(ctx context.Context) error { return p.awaitExpiry(ctx, leaseKey) })
}

// allKeys is the range from the first key to the last.
func (p *Probe) allKeys() clientv3.OpOption {
	return clientv3.WithRange(p.keys[len(p.keys)-1] + "\x00")
}

// list reads a first page. Its count needs all shards.
func (p *Probe) list(ctx context.Context) error {
	_, err := p.client.Get(ctx, p.keys[0], p.allKeys(), clientv3.WithKeysOnly(), clientv3.WithLimit(listLimit))
	return err
}

// putLeased writes a new key with a new lease.
func (p *Probe) putLeased(ctx context.Context, prefix string, ttl time.Duration) (string, clientv3.LeaseID, error) {
	lease, err := p.client.Grant(ctx, int64(ttl.Seconds()))
	if err != nil {
		return "", 0, err
	}
	key := fmt.Sprintf("%s/%x", prefix, lease.ID)
	_, err = p.client.Put(ctx, key, "", clientv3.WithLease(lease.ID))
	return key, lease.ID, err
}

func (p *Probe) revoke(ctx context.Context, prefix string) error {
	_, lease, err := p.putLeased(ctx, prefix, callTimeout)
	if err == nil {
		_, err = p.client.Revoke(ctx, lease)
	}
	return err
}

// awaitExpiry writes a key with a lease, and reads it until it is gone.
func (p *Probe) awaitExpiry(ctx context.Context, prefix string) error {
	key, _, err := p.putLeased(ctx, prefix, leaseTTL)
	if err != nil {
		return err
	}
	for sleep(ctx, leaseTTL); ctx.Err() == nil; sleep(ctx, pollInterval) {
		read, cancel := context.WithTimeout(ctx, callTimeout)
		answer, err := p.client.Get(read, key)
		cancel()
		if err == nil && answer.Count == 0 {
			return nil
		}
	}
	return errors.New("the key of a lease has not gone")
}

// watch follows the keys with one watch. If the node ends it, another one continues.
func (p *Probe) watch(ctx context.Context) {
	for next := int64(0); ctx.Err() == nil; sleep(ctx, pollInterval) {
		for answer := range p.client.Watch(ctx, p.keys[0], p.allKeys(), clientv3.WithRev(next)) {
			next = max(next, answer.CompactRevision)
			for _, event := range answer.Events {
				next = event.Kv.ModRevision + 1
				p.noteEvent(string(event.Kv.Key), string(event.Kv.Value))
			}
		}
	}
}

// noteEvent counts the event of a put, whose value says when it began.
func (p *Probe) noteEvent(key, value string) {
	i := slices.Index(p.keys, key)
	nanos, err := strconv.ParseInt(value, 10, 64)
	if i < 0 || err != nil {
		return
	}
	began := time.Unix(0, nanos)
	if time.Since(began) > callTimeout {
		err = errors.New("events arrive late")
	}
	p.note(series{Event, i}, began, time.Now(), err)
}
