package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
)

// Leader is the winner of an election. The zero value says that there is no candidate.
type Leader struct {
	Value    []byte   // of its Campaign; belongs to the caller
	Revision Revision // of its Lock; later leaders have larger ones
}

// Campaign waits until the caller leads the election with a name. An election is a lock whose holder publishes a
// value, such as its address; see Lock for the order, names and errors. The leader resigns with Unlock. Campaign copies
// the value. Keep it small: each handover reads those of all candidates.
func (s *Session) Campaign(ctx context.Context, name string, value []byte) (_ *Lock, err error) {
	c, report := s.c.observe(ctx, "Session.Campaign")
	defer report.end(&err)
	return s.acquire(ctx, c, "campaign", name, value)
}

// Leader returns the current leader of an election, linearizably. Without a candidate the error wraps ErrNotFound.
func (c *Client) Leader(ctx context.Context, name string) (_ Leader, err error) {
	c, report := c.observe(ctx, "Leader")
	defer report.end(&err)
	var queue []KeyValue
	prefix, err := queuePrefix(name)
	if err == nil {
		queue, _, err = c.readQueue(ctx, prefix)
	}
	if err == nil && len(queue) == 0 {
		err = ErrNotFound
	}
	if err != nil {
		return Leader{}, queueError("leader", name, err)
	}
	return leaderOf(queue), nil
}

// ObserveLeader yields the current leader of an election, and then every change, in order. It yields the zero Leader
// when there is no candidate. An observer that falls behind the retention skips to the current leader. An error ends
// the sequence: that of ctx, a scan or a watch.
func (c *Client) ObserveLeader(ctx context.Context, name string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		c, report := c.observe(ctx, "ObserveLeader")
		prefix, err := queuePrefix(name)
		defer report.end(&err)
		var last *Leader
		for again := err == nil; again; again = errors.Is(err, ErrCompacted) {
			err = c.followQueue(ctx, prefix, func(l Leader) bool {
				same := last != nil && last.Revision == l.Revision && bytes.Equal(last.Value, l.Value) // etcd's clients can proclaim another
				last = &Leader{Value: bytes.Clone(l.Value), Revision: l.Revision}
				return same || yield(l, nil)
			})
		}
		if err != nil {
			err = queueError("observe", name, err)
			yield(Leader{}, err)
		}
	}
}

// followQueue calls each with the leader of a queue now and after every revision that changes the queue, until it
// returns false.
func (c *Client) followQueue(ctx context.Context, prefix []byte, each func(Leader) bool) error {
	queue, at, err := c.readQueue(ctx, prefix)
	if err != nil || !each(leaderOf(queue)) {
		return err
	}
	w, err := c.Watch(ctx, WatchOptions{Start: prefix, End: PrefixEnd(prefix), From: at + 1})
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		res, err := w.Next()
		if err != nil {
			return err
		}
		for i, e := range res.Events {
			queue = slices.DeleteFunc(queue, func(kv KeyValue) bool { return bytes.Equal(kv.Key, e.Key) })
			if isQueued(prefix, e.KeyValue) {
				place, _ := slices.BinarySearchFunc(queue, e.KeyValue, byCreation)
				queue = slices.Insert(queue, place, e.KeyValue)
			}
			// A candidate that is deleted together with the leader has never led.
			complete := i+1 == len(res.Events) || res.Events[i+1].Revision > e.Revision
			if complete && !each(leaderOf(queue)) {
				return nil
			}
		}
	}
}

func leaderOf(queue []KeyValue) Leader {
	if len(queue) == 0 {
		return Leader{}
	}
	return Leader{Value: bytes.Clone(queue[0].Value), Revision: queue[0].CreateRevision}
}
