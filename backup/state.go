package backup

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// A listing is repeated after Tuning.ListInterval, or after listingPause times its duration if that is longer, up to listingDelayMax
// intervals.
const (
	listingPause    = 50
	listingDelayMax = 10
)

// state is what a cluster has besides its keys. It has no revisions and no events, so it is polled.
//
// Settings, policy, limits and pins are read before every timestamp. Shards and leases are listed less often: a restore
// does not need the newest borders, and the files of keys and events have the leases that these name.
type state struct {
	settings, policy, limits, shards, leases, pins section
	// presence writes nothing. It notices a bucket that was emptied, where new files would still be accepted.
	presence section

	mu          sync.Mutex
	knownShards repository.Shards // as last listed or written; never changed in place
}

// section is a part of the state that has files of its own.
type section struct {
	task string
	read func(context.Context) (repository.Section, error)

	polling sync.Mutex
	next    atomic.Pointer[time.Time] // when it is due; nil before the first poll
}

func (s *section) due() time.Time {
	if next := s.next.Load(); next != nil {
		return *next
	}
	return time.Time{}
}

func (s *state) init(c *chain) {
	s.settings.task, s.settings.read = "read the settings", c.readSettings
	s.policy.task, s.policy.read = "read the users and roles", c.readPolicyChanges
	s.limits.task, s.limits.read = "read the limits", c.readLimits
	s.shards.task, s.shards.read = "list the shards", c.listShards
	s.leases.task, s.leases.read = "list the leases", c.listLeases
	s.pins.task, s.pins.read = "list the pins", c.listPins
	s.presence.task, s.presence.read = "find the repository", c.findRepository
}

func (s *state) frequent() []*section { return []*section{&s.settings, &s.policy, &s.limits, &s.pins} }
func (s *state) listed() []*section   { return []*section{&s.presence, &s.shards, &s.leases} }
func (s *state) all() []*section      { return append(s.listed(), s.frequent()...) }

// listingGrace is how long a listing may be overdue before the record stops to call newer revisions restorable.
const listingGrace = 15 * time.Second

func (s *state) isCurrent(now time.Time) bool {
	return !slices.ContainsFunc(s.listed(), func(s *section) bool { return now.Sub(s.due()) > listingGrace })
}

func (s *state) lastShards() repository.Shards {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.knownShards
}

// poll reads a section, and writes it if it has changed.
func (c *chain) poll(ctx context.Context, s *section) error {
	s.polling.Lock()
	defer s.polling.Unlock()
	content, took, err := c.readSection(ctx, s)
	if err == nil && content != nil {
		var at repository.Timestamp
		if at, err = c.takeTimestamp(ctx); err == nil {
			err = c.writeState(ctx, at, content)
		}
	}
	if err == nil {
		interval := c.Tuning.ListInterval
		s.next.Store(new(time.Now().Add(min(max(interval, listingPause*took), listingDelayMax*interval))))
	}
	return err
}

func (c *chain) readSection(ctx context.Context, s *section) (content repository.Section, took time.Duration, err error) {
	err = c.retry.do(ctx, s.task, func(ctx context.Context) (err error) {
		began := time.Now()
		content, err = s.read(ctx)
		took = time.Since(began)
		return err
	})
	return content, took, err
}

func (c *chain) keepPolling(ctx context.Context, s *section) error {
	for {
		err := retry.Sleep(ctx, time.Until(s.due()))
		if err == nil && !time.Now().Before(s.due()) {
			err = c.poll(ctx, s)
		}
		if err != nil {
			return err
		}
	}
}

// findRepository withdraws what is restorable while the location answers, and its first file is gone or damaged. No restore could
// open the repository then.
func (c *chain) findRepository(ctx context.Context) (repository.Section, error) {
	err := c.repository.Check(ctx)
	if gone := errors.Is(err, repository.ErrNoRepository) || errors.Is(err, repository.ErrDamaged); gone || err == nil {
		c.report.update(func(r *report) { r.repositoryGone = gone })
	}
	return nil, err
}

// listShards breaks the chain if a shard was recovered since the last listing. A recovery loses writes without events.
func (c *chain) listShards(ctx context.Context) (repository.Section, error) {
	shards, err := c.readShards(ctx)
	if err != nil {
		return nil, err
	}
	if _, found := findRecovered(c.state.lastShards(), shards); found {
		return nil, c.broken("a shard was recovered, and may have lost writes")
	}
	c.state.mu.Lock()
	defer c.state.mu.Unlock()
	c.state.knownShards = shards
	return shards, nil
}

// findRecovered returns a shard whose ConfVersion has jumped, and has not got that from another shard.
//
// A child inherits the ConfVersion of its parent, and a merged shard the higher one of two. So merges and splits spread
// the jump of an old recovery over a run of neighbors, and leave none of them lower. Each recovery jumps by a random
// multiple of shard.RecoveryJump, which tells a new one from those that the run had.
func findRecovered(earlier, later repository.Shards) (repository.Shard, bool) {
	for n, s := range later {
		below := func(other repository.Shard) bool { return other.ConfVersion+shard.RecoveryJump <= s.ConfVersion }
		own := overlapping(earlier, later, n, n+1)
		if len(own) == 0 || slices.ContainsFunc(own, func(e repository.Shard) bool { return !below(e) }) {
			continue
		}
		first, end := n, n+1
		for first > 0 && !below(later[first-1]) {
			first--
		}
		for end < len(later) && !below(later[end]) {
			end++
		}
		isSource := func(e repository.Shard) bool { return !below(e) && e.ConfVersion < s.ConfVersion+shard.RecoveryJump }
		if !slices.ContainsFunc(overlapping(earlier, later, first, end), isSource) {
			return s, true
		}
	}
	return repository.Shard{}, false
}

// overlapping returns the earlier shards that have keys of later[first:end].
func overlapping(earlier, later repository.Shards, first, end int) repository.Shards {
	compare := func(e repository.Shard, key []byte) int { return bytes.Compare(e.Start, key) }
	if end < len(later) {
		i, _ := slices.BinarySearchFunc(earlier, later[end].Start, compare)
		earlier = earlier[:i]
	}
	i, found := slices.BinarySearchFunc(earlier, later[first].Start, compare)
	if !found {
		i = max(i-1, 0)
	}
	return earlier[i:]
}
