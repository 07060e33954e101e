package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"iter"
	"math"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

// etcdClient has the methods of Kiloraft's client that a load uses, for etcd. It has one connection to
// each node. More connections cost more processor time, and gain nothing.
type etcdClient struct {
	*clientv3.Client
	// scanWidth is the distance of the ends of a scan's range, as a difference of the first eight bytes.
	scanWidth uint64

	shared struct { // the lease of PutWithTTL
		sync.Mutex
		id          clientv3.LeaseID
		usableUntil time.Time
	}
}

var _ bench.TTLClient = (*etcdClient)(nil)

func openClient(_ context.Context, t *load.Task) (load.Client, error) {
	c, err := clientv3.New(clientv3.Config{Endpoints: t.Endpoints, Logger: zap.NewNop()}) // the result has the errors
	if err != nil {
		return nil, err
	}
	return &etcdClient{Client: c, scanWidth: math.MaxUint64 / t.Keys * 2 * bench.ScanRows}, nil
}

func (c *etcdClient) Get(ctx context.Context, key []byte, _ ...client.CallOption) (kv client.KeyValue, err error) {
	answer, err := c.Client.Get(ctx, string(key))
	switch {
	case err != nil:
		return kv, err
	case len(answer.Kvs) == 0:
		return kv, client.ErrNotFound
	}
	return client.KeyValue{Key: key, Value: answer.Kvs[0].Value, Revision: shard.Revision(answer.Kvs[0].ModRevision)}, nil
}

func (c *etcdClient) Put(ctx context.Context, key, value []byte, _ ...client.CallOption) (shard.Revision, error) {
	answer, err := c.Client.Put(ctx, string(key), string(value))
	if err != nil {
		return 0, err
	}
	return shard.Revision(answer.Header.Revision), nil
}

// PutWithTTL implements bench.TTLClient, for one ttl. Puts share leases as those of client.WithTTL do below 200 s: a
// lease lives a second longer than ttl, and is used for half a second.
func (c *etcdClient) PutWithTTL(ctx context.Context, key, value []byte, ttl time.Duration) error {
	id, err := c.sharedLease(ctx, ttl)
	if err == nil {
		_, err = c.Client.Put(ctx, string(key), string(value), clientv3.WithLease(id))
	}
	return err
}

func (c *etcdClient) sharedLease(ctx context.Context, ttl time.Duration) (clientv3.LeaseID, error) {
	began := time.Now()
	c.shared.Lock()
	defer c.shared.Unlock()
	if began.After(c.shared.usableUntil) {
		sent := time.Now()
		granted, err := c.Grant(ctx, int64(math.Ceil(ttl.Seconds()))+1)
		if err != nil {
			return 0, err
		}
		c.shared.id, c.shared.usableUntil = granted.ID, sent.Add(time.Second/2)
	}
	return c.shared.id, nil
}

// MultiPut writes all pairs in one transaction.
func (c *etcdClient) MultiPut(ctx context.Context, pairs []client.KeyValue, _ ...client.CallOption) ([]shard.Revision, []error) {
	operations := make([]clientv3.Op, len(pairs))
	for i, p := range pairs {
		operations[i] = clientv3.OpPut(string(p.Key), string(p.Value))
	}
	revisions, errs := make([]shard.Revision, len(pairs)), make([]error, len(pairs))
	answer, err := c.Client.Txn(ctx).Then(operations...).Commit()
	for i := range pairs {
		if errs[i] = err; err == nil {
			revisions[i] = shard.Revision(answer.Header.Revision)
		}
	}
	return revisions, errs
}

// Scan reads the first rows of a range that has about twice as many. etcd counts all keys of a range,
// whatever the limit is: with a range up to the last key, a scan would cost a hundred times as much.
func (c *etcdClient) Scan(ctx context.Context, o client.ScanOptions) iter.Seq2[client.KeyValue, error] {
	return func(yield func(client.KeyValue, error) bool) {
		answer, err := c.Client.Get(ctx, string(o.Start), clientv3.WithRange(c.scanEnd(o.Start)), clientv3.WithLimit(int64(o.Limit)))
		if err != nil {
			yield(client.KeyValue{}, err)
			return
		}
		for _, kv := range answer.Kvs {
			if !yield(client.KeyValue{Key: kv.Key, Value: kv.Value, Revision: shard.Revision(kv.ModRevision)}, nil) {
				return
			}
		}
	}
}

// scanEnd returns the end of a scan's range. Keys begin with a hash of eight bytes.
func (c *etcdClient) scanEnd(start []byte) string {
	first := binary.BigEndian.Uint64(start)
	if first > math.MaxUint64-c.scanWidth {
		return "\x00" // for etcd, behind the last key
	}
	return string(binary.BigEndian.AppendUint64(nil, first+c.scanWidth))
}

// OpenWatch implements bench.WatchClient. All watches share one stream.
func (c *etcdClient) OpenWatch(ctx context.Context, o client.WatchOptions) (bench.NextEvents, error) {
	key, options := string(o.Key), []clientv3.OpOption{clientv3.WithCreatedNotify()}
	if o.Key == nil {
		key, options = cmp.Or(string(o.Start), "\x00"), append(options, clientv3.WithRange(cmp.Or(string(o.End), "\x00")))
	}
	responses := c.Client.Watch(ctx, key, options...)
	next := func(revisions []shard.Revision) ([]shard.Revision, error) {
		res, open := <-responses
		if !open {
			return nil, client.ErrClosed
		}
		for _, e := range res.Events {
			revisions = append(revisions, shard.Revision(e.Kv.ModRevision))
		}
		return revisions, res.Err()
	}
	_, err := next(nil) // says that the watch was created
	return next, err
}
