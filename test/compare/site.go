package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/bench"
)

const (
	// keyGroups is the number of prefixes below smallPrefix. Kiloraft has a shard for each.
	keyGroups, keysPerGroup  = 12, 10
	smallPrefix, largePrefix = "/small/", "/values/"
	pageKeys, pageValueBytes = 500, 4 << 10

	// The load of each site, per second.
	sitePuts, siteGets = 50, 20
	siteCallTimeout    = 10 * time.Second
)

func groupKey(group int, name any) string {
	return fmt.Sprintf("%s%02d/%v", smallPrefix, group%keyGroups, name)
}

// site is a client of etcd's API next to one node.
type site struct {
	*clientv3.Client
	number int
}

// groupCall is one call about a group of keys.
type groupCall func(ctx context.Context, group int) error

// siteCall is a row of the part distance.
type siteCall struct {
	name         string
	serializable bool
	// prepare returns the call, which works until ctx ends.
	prepare func(s *site, ctx context.Context) (groupCall, error)
}

var siteCalls = []siteCall{
	{name: "put", prepare: (*site).putKey},
	{name: "guarded update", prepare: guardedPuts(1)},
	{name: "delete", prepare: (*site).deleteKey},
	{name: "two shards' update", prepare: guardedPuts(2)},
	{name: "put to event", prepare: (*site).putToEvent},
	{name: "keep-alive", prepare: (*site).keepAlive},
	{name: "get", prepare: getKey()},
	{name: "range of all shards", prepare: getRange(smallPrefix)},
	{name: "page of 2 MiB", prepare: getRange(largePrefix, clientv3.WithLimit(pageKeys))},
	{name: "serializable get", prepare: getKey(clientv3.WithSerializable()), serializable: true},
	{name: "serializable range", prepare: getRange(smallPrefix, clientv3.WithSerializable()), serializable: true},
}

// medianLatency makes a call for each group, one after the other.
func (s *site) medianLatency(ctx context.Context, c siteCall, roundTrip time.Duration) (time.Duration, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	call, err := c.prepare(s, ctx)
	if err != nil {
		return 0, err
	}
	var latencies []float64
	for group := range keyGroups {
		bench.Sleep(ctx, rand.N(roundTrip)) // or the calls would fall into step with the store's batches
		began := time.Now()
		if err := call.within(ctx, group); err != nil {
			return 0, err
		}
		latencies = append(latencies, float64(time.Since(began)))
	}
	return time.Duration(median(latencies)), nil
}

func (call groupCall) within(ctx context.Context, group int) error {
	ctx, cancel := context.WithTimeout(ctx, siteCallTimeout)
	defer cancel()
	return call(ctx, group)
}

// inAllGroups makes the call for all groups at once.
func (call groupCall) inAllGroups(ctx context.Context) error {
	var calls errgroup.Group
	for group := range keyGroups {
		calls.Go(func() error { return call.within(ctx, group) })
	}
	return calls.Wait()
}

func (s *site) fill(ctx context.Context) error {
	var puts errgroup.Group
	puts.SetLimit(100)
	put := func(key, value string) { puts.Go(func() error { return errorOf(s.Put(ctx, key, value)) }) }
	for i := range keyGroups * keysPerGroup {
		put(groupKey(i, i/keyGroups), "v")
	}
	for i := range pageKeys + pageKeys/5 {
		put(fmt.Sprint(largePrefix, i), strings.Repeat("v", pageValueBytes))
	}
	return puts.Wait()
}

// load begins puts and gets at random moments until ctx ends, whether or not earlier ones have ended.
func (s *site) load(ctx context.Context) error {
	call := groupCall(func(ctx context.Context, group int) error {
		if rand.N(sitePuts+siteGets) < sitePuts {
			return errorOf(s.Put(ctx, groupKey(group, "load"), "v"))
		}
		return errorOf(s.Get(ctx, groupKey(group, 0)))
	})
	var calls errgroup.Group
	for bench.Sleep(ctx, time.Duration(rand.ExpFloat64()*float64(time.Second)/(sitePuts+siteGets))) {
		calls.Go(func() error { return call.within(context.WithoutCancel(ctx), rand.N(keyGroups)) })
	}
	return calls.Wait()
}

func getKey(options ...clientv3.OpOption) func(*site, context.Context) (groupCall, error) {
	return func(s *site, _ context.Context) (groupCall, error) {
		return func(ctx context.Context, group int) error {
			return expectKeys(1)(s.Get(ctx, groupKey(group, 0), options...))
		}, nil
	}
}

func getRange(prefix string, options ...clientv3.OpOption) func(*site, context.Context) (groupCall, error) {
	options = append(options, clientv3.WithPrefix())
	return func(s *site, _ context.Context) (groupCall, error) {
		return func(ctx context.Context, _ int) error {
			return expectKeys(keyGroups * keysPerGroup)(s.Get(ctx, prefix, options...))
		}, nil
	}
}

func expectKeys(least int) func(*clientv3.GetResponse, error) error {
	return func(answer *clientv3.GetResponse, err error) error {
		if err == nil && len(answer.Kvs) < least {
			err = fmt.Errorf("the answer has %d keys, and must have %d", len(answer.Kvs), least)
		}
		return err
	}
}

func (s *site) ownKey(group int) string { return groupKey(group, fmt.Sprint("site", s.number)) }

func (s *site) putKey(context.Context) (groupCall, error) {
	return func(ctx context.Context, group int) error { return errorOf(s.Put(ctx, s.ownKey(group), "v")) }, nil
}

// deleteKey writes a key in each group. The call deletes it, so it works once for each group.
func (s *site) deleteKey(ctx context.Context) (groupCall, error) {
	put, err := s.putKey(ctx)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, group int) error {
		answer, err := s.Delete(ctx, s.ownKey(group))
		if err == nil && answer.Deleted != 1 {
			err = fmt.Errorf("%d keys were deleted instead of one", answer.Deleted)
		}
		return err
	}, put.inAllGroups(ctx)
}

// guardedPuts updates a key in each of some neighbouring groups, if their revisions are as expected.
func guardedPuts(groups int) func(*site, context.Context) (groupCall, error) {
	return func(s *site, ctx context.Context) (groupCall, error) {
		var revisions [keyGroups]int64
		call := groupCall(func(ctx context.Context, group int) error {
			var compares []clientv3.Cmp
			var puts []clientv3.Op
			for i := range groups {
				key := groupKey(group+i, fmt.Sprint("site", s.number, "-", groups, "-", i))
				if revisions[group] != 0 {
					compares = append(compares, clientv3.Compare(clientv3.ModRevision(key), "=", revisions[group]))
				}
				puts = append(puts, clientv3.OpPut(key, "v"))
			}
			answer, err := s.Txn(ctx).If(compares...).Then(puts...).Commit()
			if err != nil {
				return err
			}
			if !answer.Succeeded {
				return errors.New("a compare has failed")
			}
			revisions[group] = answer.Header.Revision
			return nil
		})
		return call, call.inAllGroups(ctx)
	}
}

// putToEvent lasts until a watch of all groups has the event of a put.
func (s *site) putToEvent(ctx context.Context) (groupCall, error) {
	watch := s.Watch(ctx, smallPrefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	created := <-watch
	return func(ctx context.Context, group int) error {
		put, err := s.Put(ctx, groupKey(group, "watched"), "v")
		for err == nil {
			select {
			case <-ctx.Done():
				err = ctx.Err()
			case answer, open := <-watch:
				if !open {
					return errors.New("the watch has ended")
				}
				if n := len(answer.Events); n > 0 && answer.Events[n-1].Kv.ModRevision >= put.Header.Revision {
					return nil
				}
				err = answer.Err()
			}
		}
		return err
	}, created.Err()
}

func (s *site) keepAlive(ctx context.Context) (groupCall, error) {
	lease, err := s.Grant(ctx, int64(time.Hour.Seconds()))
	if err != nil {
		return nil, err
	}
	stream, err := pb.NewLeaseClient(s.ActiveConnection()).LeaseKeepAlive(ctx)
	return func(context.Context, int) error {
		return errors.Join(stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease.ID)}), errorOf(stream.Recv()))
	}, err
}

// leads reports whether a client's only node leads etcd or the meta shard.
func leads(ctx context.Context, client *clientv3.Client) bool {
	s, err := client.Status(ctx, client.Endpoints()[0])
	return err == nil && s.Leader == s.Header.MemberId
}
