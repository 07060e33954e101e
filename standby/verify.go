package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// Verdict is the result of Verify.
type Verdict struct {
	Position    shard.Revision `json:"position"` // at which the last keys were compared
	Keys        uint64         `json:"keys"`     // of either side
	Differing   uint64         `json:"differing"`
	Differences []Difference   `json:"differences,omitempty"` // the first hundred
	SameUsers   bool           `json:"same_users"`
}

// Difference is a user key, and what is wrong with it.
type Difference struct {
	Key  string `json:"key"` // as commands take it
	Text string `json:"text"`
}

const (
	differencesMax = 100
	stallsMax      = 3 // positions in a row that are compacted before a page is read
)

// Verify compares all keys at the standby's position, and then the users. It changes nothing.
func Verify(ctx context.Context, cfg Config) (v Verdict, err error) {
	status, err := readWhole(ctx, cfg.Standby)
	if err != nil {
		return v, err
	}
	source, err := connect(ctx, cfg, status)
	if err != nil {
		return v, err
	}
	defer source.Close()
	v.Position = positionOf(status)
	if _, err = newestRevision(ctx, source, v.Position); !errors.Is(err, ErrOtherHistory) {
		err = v.compareKeys(ctx, cfg, source)
	}
	if errors.Is(err, ErrOtherHistory) || (isCompacted(err) && status.Record.Stopped != "") {
		v = Verdict{Position: v.Position}
		err = v.compareWithNewest(ctx, cfg, source)
	}
	if isCompacted(err) {
		return v, fmt.Errorf("revision %d is compacted; let `kiloraft standby run` catch up, and verify again", v.Position)
	}
	if err == nil {
		v.SameUsers, err = awaitSameUsers(ctx, cfg.Standby, source)
	}
	return v, err
}

// compareKeys goes on at the standby's newest position whenever a cluster has compacted the one before.
func (v *Verdict) compareKeys(ctx context.Context, cfg Config, source Source) error {
	for start, stalls := shard.UserSpan().Start, 0; ; stalls++ {
		standby, before := cfg.Standby.cursorAt(start[1:], v.Position), *v
		rest := scan{cfg: cfg, source: source, choose: fixedRevision(v.Position), start: start, keys: int64(v.Keys)}
		err := rest.run(ctx, func(p page) error {
			err := standby.join(ctx, p, func(theirs, ours shard.Row) error {
				v.note(theirs, ours)
				return nil
			})
			if err == nil {
				start, before, stalls = p.End, *v, 0
			}
			return err
		})
		if !isCompacted(err) || stalls == stallsMax {
			return err
		}
		status, statusErr := readWhole(ctx, cfg.Standby)
		if statusErr != nil || positionOf(status) <= v.Position {
			return cmp.Or(statusErr, err)
		}
		*v = before // the page that has failed is counted again
		v.Position = positionOf(status)
	}
}

// compareWithNewest shows what a standby would lose that cannot catch up. The source's later writes are not listed,
// because they would crowd that out.
func (v *Verdict) compareWithNewest(ctx context.Context, cfg Config, source Source) error {
	cfg.Say(fmt.Sprintf("The source does not have revision %d, so its latest keys are compared instead. "+
		"Keys written since that revision are counted but not listed.", v.Position))
	standby := cfg.Standby.cursorAt(nil, v.Position)
	all := scan{cfg: cfg, source: source, choose: revisionsFrom(source, 0)}
	return all.run(ctx, func(p page) error {
		return standby.join(ctx, p, func(theirs, ours shard.Row) error {
			if theirs.Key != nil && canFollow(ours, theirs, v.Position, p.at) {
				v.Keys++
				v.Differing++
			} else {
				v.note(theirs, ours)
			}
			return nil
		})
	})
}

func (v *Verdict) note(theirs, ours shard.Row) {
	v.Keys++
	if sameRow(theirs, ours) {
		return
	}
	v.Differing++
	if len(v.Differences) < differencesMax {
		text := fmt.Sprintf("the source has %s; the standby has %s", describeRow(theirs), describeRow(ours))
		key := shard.FormatUserKey(shard.MaxKey(theirs.Key, ours.Key)[1:])
		v.Differences = append(v.Differences, Difference{key, text})
	}
}

func describeRow(r shard.Row) string {
	if r.Key == nil {
		return "no such key"
	}
	return fmt.Sprintf("revision %d, created at %d, version %d, lease %v, %d bytes with CRC %08x",
		r.Revision, r.CreateRevision, r.Version, r.Lease, len(r.Value), crc32.ChecksumIEEE(r.Value))
}

// awaitSameUsers allows for the next poll: users cannot be read at a revision.
func awaitSameUsers(ctx context.Context, standby *Cluster, source Source) (bool, error) {
	for end := time.Now().Add(2 * pollInterval); ; _ = retry.Sleep(ctx, questionInterval) {
		theirs, sourceErr := source.access(ctx, accessAgeMax)
		status, statusErr := standby.Status(ctx) // first, because its revision of the users is written after them
		ours, err := standby.access(ctx, 0)
		if err = cmp.Or(sourceErr, statusErr, err); err != nil {
			return false, err
		}
		users, err := newPolicies(source, status.Record, theirs, ours)
		if err != nil {
			return false, err
		}
		if same := users.areSame(); same || time.Now().After(end) {
			return same, nil
		}
	}
}
