package lessor

import (
	"cmp"
	"container/list"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// KV carries out commands on shards and nodes. *router.Router implements it.
type KV interface {
	DoWith(c shard.Command, o router.Options, done func(shard.Result, error)) (cancel func())
}

// Config configures a node's Lessor. Only its numbers are optional.
type Config struct {
	Env   env.Env
	Meta  func() (Meta, bool) // returns this node's replica of the meta shard, if it has one
	Gate  *clusterversion.Gate
	KV    KV
	Nodes func() []shard.NodeID // returns all nodes of the cluster, in order
	// Policy returns the node's copy of the policy, and whether it is valid.
	Policy    func() (view *auth.View, valid bool)
	Logger    *slog.Logger
	LeasesMax int // 0: shard.LeasesMax
	// NamedKeysMax is the most keys that the batch which ends a lease names. More are deleted by KindDeleteAll. 0: shard.BatchOpsMax.
	NamedKeysMax int
	// BeforeEnd is called before a lease counts as dead, and before a check of keys; revision.Oracle.NoteLeaseEnd.
	BeforeEnd func()
	// Restore returns the phase of the restore that this node's replica of the meta shard has applied.
	Restore func() catalog.RestorePhase
	// Standby reports whether that replica has applied a role which does not serve. RoleChanges is the oracle's count.
	Standby     func() bool
	RoleChanges *atomic.Uint64
	// ElectionTimeout is raftgroup.Host.ElectionTimeout, and OutageEndedAt is that of the meta shard's group. They keep
	// a long timeout from ending leases that are being renewed, and from ending any in several steps.
	ElectionTimeout, OutageEndedAt func() time.Duration
	// Newest is that of the node's revision.Oracle. The lessor confirms its leadership by asking for the newest
	// revision, which its results name.
	Newest func(done func(newest shard.Revision, err error))
	// NewestVouched is that of the same oracle.
	NewestVouched func(v shard.Voucher, done func(newest shard.Revision, err error))
}

// Lessor keeps the leases while its node leads the meta shard. Otherwise it answers with a NotLeaderError. It is safe
// for concurrent use and never blocks.
type Lessor struct {
	cfg    Config
	queue  env.Queue
	closed atomic.Bool
	stats  counters

	// Bytes of the requests that have no answer yet. Sessions depend on keep-alives, and writes on questions for dead
	// leases. A flood of another kind must refuse neither.
	keepAliveBytes, deadBytes, otherBytes atomic.Int64

	term *term // owned by the queue; nil while this node does not lead
}

const (
	requestBytes    = 512 // about what a request takes in memory, without its IDs and keys
	requestBytesMax = 16 << 20
)

// request is a command between Serve and its answer.
type request struct {
	*shard.LeaseRequest
	kind  shard.Kind
	op    shard.OpID
	retry bool
	done  func(shard.LeaseResult, error)

	place   *list.Element  // in term.requests
	newest  shard.Revision // of its confirmation
	changed bool           // it may have changed a lease
	renewed []shard.Lease  // of a keep-alive: its answer so far

	checks   map[*lease]*check // on which it depends
	awaiting *list.Element     // in checker.waiting
	overdue  bool              // it has waited for checkWait
}

var _ replica.Lessor = (*Lessor)(nil)

// New returns a node's lessor. The caller closes it.
func New(cfg Config) *Lessor {
	require.Fields(cfg)
	cfg.LeasesMax = cmp.Or(cfg.LeasesMax, shard.LeasesMax)
	cfg.NamedKeysMax = cmp.Or(cfg.NamedKeysMax, shard.BatchOpsMax)
	return &Lessor{cfg: cfg, queue: cfg.Env.NewQueue("lessor")}
}

// Close ends the lessor's work, and refuses the requests that wait.
func (l *Lessor) Close() {
	l.closed.Store(true)
	l.MetaLeaderChanged()
}

// MetaLeaderChanged is called when this node's replica of the meta shard leads, or follows another leader.
func (l *Lessor) MetaLeaderChanged() { l.queue.Submit(func() { l.currentTerm() }) }

// Serve implements replica.Lessor. The command was checked. The only error that it returns is ErrBusy.
func (l *Lessor) Serve(term uint64, c shard.Command, v shard.Voucher, done func(shard.LeaseResult, error)) error {
	budget, size := &l.otherBytes, int64(requestBytes+8*len(c.Leases.IDs)+len(c.Leases.From.Key)+len(c.Leases.Start)+len(c.Leases.User))
	for _, k := range c.Leases.Keys {
		size += int64(leasedKeyBytes + len(k.Key))
	}
	switch {
	case c.Kind == shard.KindKeepAlive:
		budget = &l.keepAliveBytes
	case c.Kind == shard.KindDeadLeases, c.Kind == shard.KindAttaching && c.Leases.User == "": // these never wait
		budget = &l.deadBytes
	}
	if budget.Add(size) > requestBytesMax {
		budget.Add(-size)
		return shard.ErrBusy
	}
	q := &request{LeaseRequest: c.Leases, kind: c.Kind, op: c.Op, retry: c.Retry, done: func(res shard.LeaseResult, err error) {
		budget.Add(-size)
		done(res, err)
	}}
	l.queue.Submit(func() {
		if t := l.currentTerm(); t != nil && t.number == term {
			t.accept(q, v)
			return
		}
		q.done(shard.LeaseResult{}, errNotLeader)
	})
	return nil
}

var errNotLeader = &shard.NotLeaderError{Shard: shard.MetaID}

// currentTerm ends a term that is over, or whose suspension is, and begins one if this node leads. Every step calls it first.
func (l *Lessor) currentTerm() *term {
	var number uint64
	meta, here := l.cfg.Meta()
	if here && !l.closed.Load() {
		if leadership := meta.Leadership(); leadership.Leading {
			number = leadership.Term
		}
	}
	roleChanges := l.cfg.RoleChanges.Load()
	if l.term != nil && (l.term.number != number || l.term.roleChanges != roleChanges || l.term.mayResume()) {
		l.term.close()
		l.term = nil
	}
	if l.term == nil && number != 0 {
		l.term = &term{lessor: l, cfg: &l.cfg, stats: &l.stats, meta: meta, number: number, recovered: meta.Recovered(), leases: map[shard.LeaseID]*lease{}}
		l.term.roleChanges, l.term.standby = roleChanges, l.cfg.Standby()
		l.term.load(clockID, nil)
	}
	return l.term
}

// term is what a lessor knows while it leads in one term. It belongs to the lessor's queue. None of its steps runs
// after the term has ended.
type term struct {
	lessor *Lessor
	cfg    *Config
	stats  *counters
	meta   Meta
	number uint64

	recovered   bool   // Meta.Recovered at the beginning
	suspended   bool   // by a restore, or by the cluster's role (restore.go)
	standby     bool   // by the latter
	roleChanges uint64 // at the beginning

	leases         map[shard.LeaseID]*lease
	candidateBytes int // of their lists of candidates

	requests    list.List           // all without an answer
	unconfirmed []*request          // wait for the next confirmation
	confirming  []*unconfirmedBatch // in order
	mayConfirm  bool                // the records are read
	pages       int                 // of leases or keys that are being read for requests

	clock       leaseClock
	checkpoints checkpoints
	checker     checker
	expiry
	ends
}

func (t *term) ifCurrent(step func()) func() {
	return func() {
		if t.lessor.currentTerm() == t {
			step()
		}
	}
}

// submit may be called from any step.
func (t *term) submit(step func()) { t.lessor.queue.Submit(t.ifCurrent(step)) }

func (t *term) after(d time.Duration, step func()) env.Timer {
	return t.cfg.Env.AfterFunc(d, t.lessor.queue, t.ifCurrent(step))
}

// loadPause is the time before records are read again after an error.
const loadPause = time.Second

// load reads all records. Requests wait until then.
func (t *term) load(first shard.LeaseID, records []record) {
	phase := t.cfg.Restore()
	t.readRecords(first, func(page []record, next shard.LeaseID, err error) {
		if err != nil {
			t.cfg.Logger.Warn("failed to read the lease records; retrying", "error", err)
			t.after(loadPause, func() { t.load(first, records) })
			return
		}
		if !t.mayLoad(phase) {
			t.mayConfirm = true
			t.confirm()
			return
		}
		t.renewIfRecovered(page, func() {
			if next != 0 {
				t.load(next, append(records, page...))
				return
			}
			t.takeOver(append(records, page...))
			t.suspendIfRestoring() // the restore may have asked a predecessor, and no further command may come
			t.mayConfirm = true
			t.confirm()
		})
	})
}

func (t *term) close() {
	for t.requests.Len() > 0 {
		q, err := t.requests.Front().Value.(*request), error(errNotLeader)
		if q.changed {
			err = shard.ErrUndetermined
		}
		t.fail(q, err)
	}
	t.stopTimer()
	t.stats.leases.Store(0)
	t.stats.ending.Store(0)
}

func (t *term) accept(q *request, v shard.Voucher) {
	q.place = t.requests.PushBack(q)
	if v.Epoch != 0 && q.kind.IsVouchedForLessor() && t.mayConfirm {
		t.confirmVouched(q, v)
		return
	}
	t.unconfirmed = append(t.unconfirmed, q)
	t.confirm()
}

func (t *term) answer(q *request, res shard.LeaseResult) {
	t.requests.Remove(q.place)
	res.Newest = q.newest
	q.done(res, nil)
}

func (t *term) fail(q *request, err error) {
	t.requests.Remove(q.place)
	q.done(shard.LeaseResult{}, err)
}

// Stats are the numbers of one node's lessor.
type Stats struct {
	// Leases that exist now, and those of them that are ending. Both are 0 unless the node leads the meta shard.
	Leases, Ending int64
	// Since the start of the node. KeepAlives counts each lease of a command.
	Granted, Revoked, Expired, KeepAlives uint64
}

type counters struct {
	leases, ending                        atomic.Int64
	granted, revoked, expired, keepAlives atomic.Uint64
}

// Stats returns the current numbers.
func (l *Lessor) Stats() Stats {
	c := &l.stats
	return Stats{Leases: c.leases.Load(), Ending: c.ending.Load(),
		Granted: c.granted.Load(), Revoked: c.revoked.Load(), Expired: c.expired.Load(), KeepAlives: c.keepAlives.Load()}
}
