package revision

// The compacted revision does not say who has advanced it. The record of cutoffs has the part that somebody asked for
// (replica.Cutoffs). The first node that finds none creates it, and all that was compacted by then counts as
// requested.
//
// In the store of an early release that is a guess, and a requested compaction hides and erases history which the
// retention still keeps. So such a store gets the record only with the next compaction. Until then no watch resumes
// below a GC threshold, and nothing is hidden.
//
// Invariant: a requested compaction is in the record before it is answered.

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

const (
	cutoffsFormat = 1
	// cutoffsAttemptsMax bounds the attempts to change the record while others change it, too.
	cutoffsAttemptsMax = 8
)

// CutoffsKey returns the full key of the record of cutoffs.
func CutoffsKey() []byte { return append([]byte{shard.SystemKeyspace}, "rev/cutoffs"...) }

// EncodeCutoffs returns the value of the record.
func EncodeCutoffs(c replica.Cutoffs) []byte {
	return codec.AppendUvarints([]byte{cutoffsFormat}, uint64(c.Requested), uint64(c.Restored))
}

// DecodeCutoffs decodes what EncodeCutoffs returned. The error is ErrMalformed.
func DecodeCutoffs(b []byte) (replica.Cutoffs, error) {
	r := codec.NewReader(b)
	r.Format(cutoffsFormat)
	c := replica.Cutoffs{Requested: shard.Revision(r.Uvarint()), Restored: shard.Revision(r.Uvarint())}
	if c.Restored > c.Requested || c.Requested > shard.MaxRevision {
		r.Fail("cutoffs %d and %d", c.Requested, c.Restored)
	}
	return c, r.Done()
}

// CutoffKeeper keeps the record of cutoffs, and this node's copy of it. It stands between the node's store and its oracle. It is safe
// for concurrent use and never blocks.
type CutoffKeeper struct {
	// ElectionTimeout extends the timeouts of requests to the meta shard. It is set before the first call.
	ElectionTimeout retry.ElectionTimeout

	oracle replica.RevisionOracle
	kv     KV

	mu    sync.Mutex // orders the changes of known
	known atomic.Pointer[replica.Cutoffs]
	// deferred says that the node has found no record, and has left it to the next compaction. known supersedes it.
	deferred atomic.Bool

	// presumed stands for Restored until the record is read. MaxRevision lets all reads at revisions wait for the first
	// attempt to read it, and for no further one: they must go on while the meta shard has no leader.
	presumed atomic.Uint64
	// applied is Requested in the node's replica of the meta shard, which is usually ahead of known; 0 without one.
	applied atomic.Uint64
}

var _ replica.RevisionOracle = (*CutoffKeeper)(nil)

// NewCutoffKeeper returns a node's keeper.
func NewCutoffKeeper(oracle replica.RevisionOracle, kv KV) *CutoffKeeper {
	return &CutoffKeeper{oracle: oracle, kv: kv}
}

// Presume sets what Known says of an import until the record is read: what the store's replica of the meta shard says,
// if there is one. It is called before the node serves. A replica without the record has seen no import.
func (k *CutoffKeeper) Presume(e *storage.Engine) {
	if _, here, err := e.ReplicaState(shard.MetaID); err != nil || !here {
		k.presumed.Store(uint64(shard.MaxRevision))
		return // a replica that is unreadable stops when it is loaded
	}
	v := e.NewView()
	value, _, found, err := v.Get(CutoffsKey(), shard.MaxRevision)
	if err == nil && found {
		var c replica.Cutoffs
		c, err = DecodeCutoffs(value)
		k.presumed.Store(uint64(c.Restored))
		k.applied.Store(uint64(c.Requested))
	}
	if errors.Join(err, v.Close()) != nil {
		k.presumed.Store(uint64(shard.MaxRevision))
	}
}

// Applied takes a value of the record that the node's replica of the meta shard has applied.
func (k *CutoffKeeper) Applied(value []byte) {
	if c, err := DecodeCutoffs(value); err == nil { // the next read of the record reports the error
		k.applied.Store(uint64(c.Requested))
	}
}

// Known returns the newest cutoffs that this node has read, or false if it has not read any yet. Then Restored is the
// revision below which it cannot rule out an import (Presume), and Requested is what its replica of the meta shard
// says, or MaxRevision. The same holds while the record is deferred, except that the result is true.
func (k *CutoffKeeper) Known() (replica.Cutoffs, bool) {
	requested := shard.Revision(k.applied.Load())
	if c := k.known.Load(); c != nil {
		return higherCutoffs(*c, replica.Cutoffs{Requested: requested}), true
	}
	if requested == 0 {
		requested = shard.MaxRevision
	}
	return replica.Cutoffs{Requested: requested, Restored: shard.Revision(k.presumed.Load())}, k.deferred.Load()
}

// Read calls done once, with cutoffs that include all that were answered before the call.
func (k *CutoffKeeper) Read(done func(replica.Cutoffs, error)) {
	k.raise(replica.Cutoffs{}, 0, cutoffsAttemptsMax, done)
}

func (k *CutoffKeeper) hasRead() bool { return k.known.Load() != nil || k.deferred.Load() }

// Poll is Read for a periodic caller. Once the node knows cutoffs, which never fall, a poll is enough to raise them.
func (k *CutoffKeeper) Poll(done func(replica.Cutoffs, error)) {
	if !k.hasRead() {
		k.Read(done)
		return
	}
	k.kv.Do(shard.Command{Kind: shard.KindGet, Key: CutoffsKey(), Poll: true}, k.timeout(), func(res shard.Result, err error) {
		c, _ := k.Known()
		switch {
		case err == nil && !res.Found:
			done(c, nil)
			return
		case err == nil:
			c, err = DecodeCutoffs(res.Value)
		}
		k.finish(c, err, done)
	})
}

// Serve implements replica.RevisionOracle.
func (k *CutoffKeeper) Serve(c shard.Command, done func(shard.Revisions, error)) {
	switch {
	case !c.Kind.Compacts():
		k.oracle.Serve(c, done)
	case c.Kind != shard.KindCompact || !c.ByRetention:
		k.serveRequested(c, done)
	case k.known.Load() == nil: // a record that is created after this compaction would count it as requested
		k.raise(replica.Cutoffs{}, c.Revision, cutoffsAttemptsMax, func(replica.Cutoffs, error) { k.oracle.Serve(c, done) })
	default:
		k.oracle.Serve(c, done)
	}
}

// serveRequested also records a compaction that the retention has carried out before.
func (k *CutoffKeeper) serveRequested(c shard.Command, done func(shard.Revisions, error)) {
	cutoffs := replica.Cutoffs{Requested: c.Revision}
	if c.Kind == shard.KindAdvanceRevision {
		cutoffs.Restored = c.Revision
	}
	k.oracle.Serve(c, func(revisions shard.Revisions, refusal error) {
		if refusal != nil && refusal != shard.ErrCompacted {
			done(revisions, refusal)
			return
		}
		k.raise(cutoffs, shard.MaxRevision, cutoffsAttemptsMax, func(_ replica.Cutoffs, err error) {
			if err != nil && refusal == nil {
				refusal = shard.ErrUndetermined
			}
			done(revisions, refusal)
		})
	})
}

// raise makes the record at least as high as least. If there is none, it creates one in a new cluster, or if compacting
// is above the compacted revision.
func (k *CutoffKeeper) raise(
	least replica.Cutoffs, compacting shard.Revision, attempts int, done func(replica.Cutoffs, error),
) {
	if attempts == 0 {
		done(replica.Cutoffs{}, fmt.Errorf("%w: the record of compactions keeps changing", shard.ErrBusy))
		return
	}
	k.load(func(current replica.Cutoffs, stored []byte, err error) {
		if err == nil && stored == nil && current.Requested > shard.InitialRevision && compacting <= current.Requested {
			k.presumed.Store(0)
			k.deferred.Store(true)
			done(current, nil)
			return
		}
		next := higherCutoffs(current, least)
		if err != nil || stored != nil && next == current {
			k.finish(current, err, done)
			return
		}
		swap := shard.Command{Kind: shard.KindCompareAndPut, Key: CutoffsKey(), Expect: stored, ExpectAbsent: stored == nil, Value: EncodeCutoffs(next)}
		k.kv.Do(swap, k.timeout(), func(res shard.Result, err error) {
			if err == nil && !res.Found {
				k.raise(least, compacting, attempts-1, done)
			} else {
				k.finish(next, err, done)
			}
		})
	})
}

// timeout bounds a request to the meta shard. Reads at revisions may wait for the first attempt to read the record, so
// it is not extended until the record is known.
func (k *CutoffKeeper) timeout() time.Duration {
	if !k.hasRead() {
		return defaultTimeout
	}
	return k.ElectionTimeout.Extend(defaultTimeout)
}

// load reads the record. If there is none, stored is nil and the cutoffs are those of a new one.
func (k *CutoffKeeper) load(done func(c replica.Cutoffs, stored []byte, err error)) {
	k.kv.Do(shard.Command{Kind: shard.KindGet, Key: CutoffsKey()}, k.timeout(), func(res shard.Result, err error) {
		switch {
		case err != nil:
			done(replica.Cutoffs{}, nil, err)
		case res.Found:
			c, err := DecodeCutoffs(res.Value)
			done(c, res.Value, err)
		default:
			k.kv.Do(allocation(0), k.timeout(), func(res shard.Result, err error) {
				var revisions shard.Revisions
				if err == nil {
					revisions, err = res.Revisions()
				}
				done(replica.Cutoffs{Requested: revisions.Compacted}, nil, err)
			})
		}
	})
}

func (k *CutoffKeeper) finish(c replica.Cutoffs, err error, done func(replica.Cutoffs, error)) {
	if err == nil {
		k.mu.Lock()
		if known := k.known.Load(); known != nil {
			c = higherCutoffs(c, *known)
		}
		k.known.Store(new(c))
		k.mu.Unlock()
	} else {
		k.presumed.CompareAndSwap(uint64(shard.MaxRevision), 0)
	}
	done(c, err)
}

func higherCutoffs(a, b replica.Cutoffs) replica.Cutoffs {
	return replica.Cutoffs{Requested: max(a.Requested, b.Requested), Restored: max(a.Restored, b.Restored)}
}
