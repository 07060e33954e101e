package machine

import (
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/storage"
)

// Reader is a consistent view of the committed data. *storage.View implements it.
type Reader interface {
	// Get returns the newest version of key at or below a revision. value is valid until
	// the next call.
	Get(key []byte, at shard.Revision) (value []byte, rev shard.Revision, found bool, err error)
	// VersionAt returns the newest version of a versioned key at or below a revision, also a
	// tombstone or a marker. Get is for unversioned keys.
	VersionAt(key []byte, at shard.Revision) (h storage.VersionHeader, value []byte, rev shard.Revision, found bool, err error)
	// Scan returns a page of rows, which the caller owns.
	Scan(o storage.ScanOptions) (rows []shard.Row, resume []byte, err error)
	// FindOp returns the newest revision above another at which op wrote key.
	FindOp(key []byte, op shard.OpID, above shard.Revision) (rev shard.Revision, found bool, err error)
	// FindOpInSpan returns the newest revision above another at which op wrote keys of
	// span, and the number of those keys.
	FindOpInSpan(span shard.Span, op shard.OpID, above shard.Revision) (rev shard.Revision, keys int, err error)
	// WrittenBetween returns nil, or any key of span that was written or deleted above one revision and not
	// above another. Markers do not count.
	WrittenBetween(span shard.Span, above, upTo shard.Revision) ([]byte, error)
	Close() error
}

// KeyCache remembers what a machine has written, and may forget any of it. A dry run calls Get outside the
// group's turn.
type KeyCache interface {
	// Get returns what the last Set of key has passed, if that is still known.
	Get(key []byte) (revision shard.Revision, meta shard.KeyMeta, known bool)
	// Set does not keep key. revision and meta are zero if the key was deleted.
	Set(key []byte, revision shard.Revision, meta shard.KeyMeta)
	Clear()
}

// Machine is the state machine of one replica. It is not safe for concurrent use: only the
// turn of its group calls it.
type Machine struct {
	// Recent spares a read for each key that it knows. It may be nil.
	Recent KeyCache

	openView func() Reader
	isDryRun bool // this is the copy of a DryRun

	initialized bool
	// state includes what this turn has applied. It may be ahead of the disk until
	// Published.
	state storage.ReplicaState
	// position is that of the entry that is being applied, or was applied last. It never
	// goes back.
	position raftgroup.Position
	saved    savedState // before that entry

	turn   turn
	checks []Check // of this turn
}

// savedState is the part of the replicated state that operations change.
type savedState struct {
	lastRevision, gcThreshold shard.Revision
	versions, bytes           uint64
	descriptor                shard.Descriptor
	parts                     []*shard.Part
	decisions                 []*shard.Decision
	fence                     shard.AttemptID
	restore                   shard.Restore
	role                      role.Role
}

func (m *Machine) save() savedState {
	s := &m.state
	return savedState{s.LastRevision, s.GCThreshold, s.Versions, s.Bytes, s.Descriptor,
		s.Parts, s.Decisions, s.Fence, s.Restore, s.Role}
}

func (m *Machine) load(saved *savedState) {
	m.state.LastRevision, m.state.GCThreshold = saved.lastRevision, saved.gcThreshold
	m.state.Versions, m.state.Bytes = saved.versions, saved.bytes
	m.state.Descriptor, m.state.Restore = saved.descriptor, saved.restore
	m.state.Parts, m.state.Decisions, m.state.Fence = saved.parts, saved.decisions, saved.fence
	m.state.Role = saved.role
}

// New returns a machine in the given state, which it copies. A nil state means that the replica
// is not initialized. openView opens a view of the data that is committed now.
func New(state *storage.ReplicaState, openView func() Reader) *Machine {
	m := &Machine{openView: openView}
	m.Reset(state)
	return m
}

// Reset replaces the state by that of an installed snapshot.
func (m *Machine) Reset(state *storage.ReplicaState) {
	m.turn.reset()
	m.clearRecent()
	m.checks = nil
	m.initialized = state != nil
	m.state = storage.ReplicaState{}
	if state != nil {
		m.state = *state
	}
	m.position = m.Applied()
}

// Initialized reports whether the machine has a state.
func (m *Machine) Initialized() bool { return m.initialized }

// State returns the state after all operations that were applied so far. Only its applied
// position is that of the last EndApply. The machine owns it: read it before the next call.
func (m *Machine) State() *storage.ReplicaState { return &m.state }

// Applied returns the position of the last EndApply.
func (m *Machine) Applied() raftgroup.Position {
	return raftgroup.Position{Index: m.state.Applied, Term: m.state.AppliedTerm}
}

// Apply applies one operation of the entry at the given position, and adds its writes to b.
// The caller passes the same b during a turn, and writes nothing else to it in between. op is not
// kept. After an error the state is that before the entry, and the caller rolls b back to there.
func (m *Machine) Apply(b *storage.Batch, position raftgroup.Position, op []byte) (raftgroup.Result, error) {
	if err := m.beginEntry(position); err != nil {
		return raftgroup.Result{}, err
	}
	m.turn.versions.begin(b)
	m.turn.operations++
	if o := m.turn.takeRecorded(op); o != nil {
		return m.replayOutcome(b, o), nil
	}
	res, err := m.apply(b, op)
	if err != nil {
		m.rollBackEntry()
		return raftgroup.Result{}, fmt.Errorf("entry %d: %w", position.Index, err)
	}
	return res, nil
}

// beginEntry checks that the log is applied forward and never twice, and saves the state
// if the position is that of a new entry.
func (m *Machine) beginEntry(position raftgroup.Position) error {
	if !m.initialized {
		return fmt.Errorf("entry %d of term %d for a replica that is not initialized", position.Index, position.Term)
	}
	if position.Index < m.position.Index || position.Index <= m.state.Applied || position.Term < m.position.Term {
		return fmt.Errorf("entry %d of term %d after entry %d of term %d, with %d applied",
			position.Index, position.Term, m.position.Index, m.position.Term, m.state.Applied)
	}
	if position.Index != m.position.Index {
		m.saved = m.save()
		m.turn.beginEntry()
	}
	m.position = position
	return nil
}

// rollBackEntry makes the current entry count as not applied. Another version of this
// program may be able to read the entry. It must not refuse its first operations because of
// their revisions.
func (m *Machine) rollBackEntry() {
	m.load(&m.saved)
	m.turn.recorded = nil
	m.turn.rollBackEntry()
	m.clearRecent()
	m.checks = slices.DeleteFunc(m.checks, func(c Check) bool { return c.Position == m.position })
}

func (m *Machine) clearRecent() {
	if m.Recent != nil {
		m.Recent.Clear()
	}
}

func (m *Machine) apply(b *storage.Batch, op []byte) (raftgroup.Result, error) {
	var h Header
	var c shard.Command
	if err := DecodeOperation(op, &h, &c); err != nil {
		return raftgroup.Result{}, err
	}
	if !c.Kind.IsWrite() || !c.Kind.IsInternal() && len(c.RoutingKey()) == 0 {
		return raftgroup.Result{}, fmt.Errorf("%w: a command of kind %d in the log", shard.ErrMalformed, c.Kind)
	}
	if c.Kind.IsAboutRestore() {
		if err := c.Check(); err != nil {
			return raftgroup.Result{}, fmt.Errorf("%w: a command in the log: %v", shard.ErrMalformed, err)
		}
	}
	if err := m.refuse(&h, &c); err != nil {
		return raftgroup.Result{Err: err}, nil
	}
	switch c.Kind {
	case shard.KindComputeDigest, shard.KindCompareDigest:
		return m.check(&c), nil
	case shard.KindSplit:
		return m.split(&h, &c), nil
	case shard.KindSetGCThreshold:
		// The GC threshold never falls. A late command changes nothing, and that is not an error:
		// what it asks for is already true. Above the last revision the threshold would forbid
		// reads of the latest state.
		m.state.GCThreshold = max(m.state.GCThreshold, min(c.Revision, m.state.LastFinalRevision()))
		return raftgroup.Result{}, nil
	case shard.KindPrepare:
		return m.prepare(b, &c)
	case shard.KindDecide:
		return m.decide(b, &h, &c)
	case shard.KindResolve:
		return m.resolve(b, &c)
	case shard.KindFence:
		return m.fence(&c), nil
	case shard.KindForget:
		return m.forget(b, &c), nil
	case shard.KindSweep:
		return m.sweep(b, &c)
	case role.KindAssign, role.KindReplay, role.KindWriteIf:
		return m.applyStandby(b, &c)
	case shard.KindBeginRestore:
		return m.beginRestore(&c), nil
	case shard.KindRestore:
		return m.restore(b, &c), nil
	case shard.KindEndRestore:
		return m.endRestore(&c), nil
	case shard.KindBeginMerge, shard.KindFreeze, shard.KindCommitMerge, shard.KindAbortMerge, shard.KindThaw, shard.KindEndMerge, shard.KindKeep:
		return m.applyMerge(&c), nil
	}
	if c.System() {
		return m.applyUnversioned(b, &c)
	}
	return m.applyVersioned(b, &h, &c)
}

// refuse returns the reason why an operation has no effect, if that can be found without a
// look at the data. It reads only the replicated state and the operation, so every replica
// decides alike.
func (m *Machine) refuse(h *Header, c *shard.Command) error {
	d := &m.state.Descriptor
	within := c.Within(d.Span)
	if !within && c.Retry && c.Kind == shard.KindDeleteRange && d.Span.Contains(c.RoutingKey()) {
		// An earlier attempt may have been applied before a split separated the keys.
		return d.SpanError()
	}
	// The leader compared the epoch when it proposed, but a split may have got into the log
	// before the operation. Applied here, it would write a key of another shard.
	if h.EpochVersion != d.Epoch.Version || !within {
		return &shard.WrongShardError{Shard: d.ID, Descriptors: []shard.Descriptor{*d}}
	}
	if d.IsFrozen() {
		return RefusalWhileFrozen(c.Kind)
	}
	if c.Kind == shard.KindComputeDigest || c.Kind == shard.KindCompareDigest || c.Kind == shard.KindSplit {
		return nil
	}
	if d.Span.Start[0] == shard.SystemKeyspace {
		return refuseUnversioned(h, c)
	}
	if err := m.refuseForRole(c.Kind); err != nil {
		return err
	}
	if c.Kind.IsAboutRestore() || c.Kind.IsAboutMerge() {
		return nil
	}
	if m.state.Restoring() && WaitsForRestore(c.Kind) {
		return shard.ErrRestoring
	}
	switch c.Kind {
	case shard.KindSetGCThreshold, shard.KindPrepare, shard.KindResolve, shard.KindFence, shard.KindForget, shard.KindSweep,
		role.KindAssign, role.KindReplay:
		return nil
	case shard.KindPut, shard.KindDelete, shard.KindBatch, shard.KindDeleteRange, shard.KindDecide:
	default:
		return &shard.InvalidError{Field: "command", Reason: "is for unversioned keys"}
	}
	if h.Revision == 0 || h.Revision <= m.state.LastRevision {
		return ErrStaleRevision
	}
	return nil
}

func refuseUnversioned(h *Header, c *shard.Command) error {
	switch {
	case !c.System() || c.Kind == shard.KindDeleteRange || c.Kind == shard.KindBatch:
		return &shard.InvalidError{Field: "command", Reason: "is for versioned keys"}
	case h.Revision != 0:
		return &shard.InvalidError{Field: "revision", Reason: "is set for an unversioned key"}
	case c.Retry:
		return &shard.OutcomeLostError{Reason: "records of the system keyspace name no operation"}
	}
	return nil
}

// applyVersioned executes a command on versioned keys. Afterwards the last revision is the
// command's, even if it wrote nothing: what its caller has read must stay true at that
// revision. A refusal leaves the last revision as it was, and so does a retry that finds an
// earlier attempt.
func (m *Machine) applyVersioned(b *storage.Batch, h *Header, c *shard.Command) (raftgroup.Result, error) {
	if c.DeletesAll() {
		return raftgroup.Result{Err: errNotATransaction}, nil
	}
	if c.Retry {
		if res, decided, err := m.earlierResult(h, c); err != nil || decided {
			return res, err
		}
	}
	if len(m.state.Parts) > 0 {
		if refusal, err := m.blocked(c); refusal != nil || err != nil {
			return raftgroup.Result{Err: refusal}, err
		}
	}
	switch {
	case c.Kind == shard.KindBatch && max(c.NewestCompared(), c.NewestFloor()) >= h.Revision:
		return raftgroup.Result{Err: shard.ErrFutureRevision}, nil
	case c.Kind == shard.KindPut || c.Kind == shard.KindDelete:
		return m.executeSingle(b, h, c)
	}
	return m.executeEvaluated(b, h, c)
}

// executeSingle executes a put or a delete. Most commands are these, and most of them read nothing.
func (m *Machine) executeSingle(b *storage.Batch, h *Header, c *shard.Command) (raftgroup.Result, error) {
	if h.DeadLeaseInThen {
		return raftgroup.Result{Err: shard.ErrLeaseNotFound}, nil
	}
	previous := h.Previous
	if !h.HasPrevious {
		meta, err := m.keyMeta(c.Key)
		if err != nil {
			return raftgroup.Result{}, err
		}
		previous = meta
	}
	m.write(b, h.Revision, c.Op, &shard.BatchOp{Kind: c.Kind, Key: c.Key, Value: c.Value, Lease: c.Lease}, previous)
	if h.ClusterVersion == clusterversion.ForTests && c.Kind == shard.KindPut {
		m.state.Bytes++ // the only change of that version
	}
	m.state.LastRevision = h.Revision
	return raftgroup.Result{Revision: h.Revision}, nil
}

// executeEvaluated executes a batch or a delete-range.
func (m *Machine) executeEvaluated(b *storage.Batch, h *Header, c *shard.Command) (raftgroup.Result, error) {
	e, err := m.evaluate(c, shard.MaxRevision, h.Revision)
	switch {
	case err != nil || e.refusal != nil:
		return raftgroup.Result{Err: e.refusal}, err
	case h.deadLease(e.found):
		return raftgroup.Result{Err: shard.ErrLeaseNotFound}, nil
	case c.Retry && len(e.writes) == 0:
		err = m.writeMarker(b, h.Revision, c)
	case h.HasPrevious:
		err = m.writeConverted(b, h.Revision, c.Op, e.writes)
	default:
		err = m.writeAll(b, h.Revision, c.Op, e.writes)
	}
	if err != nil {
		return raftgroup.Result{}, err
	}
	m.state.LastRevision = h.Revision + c.LastOffset()
	return e.result(h.Revision), nil
}

// deleteValue returns the write that deletes a value which was found at a revision. writeAll does not look
// for that value again.
func deleteValue(key []byte, found shard.Revision) shard.BatchOp {
	return shard.BatchOp{Kind: shard.KindDelete, Key: key, Revision: found}
}

// writeAll writes puts, sums and deletes of different keys. It reads all keys first: a look-up after each write
// would have to sort that write into the turn's index.
func (m *Machine) writeAll(b *storage.Batch, rev shard.Revision, op shard.OpID, writes []shard.BatchOp) error {
	previous := make([]shard.KeyMeta, 0, 8)
	for i := range writes {
		if writes[i].Kind == shard.KindDelete && writes[i].Revision != 0 { // by deleteValue
			previous = append(previous, shard.KeyMeta{Version: 1})
			continue
		}
		meta, err := m.keyMeta(writes[i].Key)
		if err != nil {
			return err
		}
		previous = append(previous, meta)
	}
	if n := len(writes); n > 0 && writes[n-1].Offset > 0 {
		m.writeOrdered(b, rev, op, writes, previous)
		return nil
	}
	for i := range writes {
		m.write(b, rev, op, &writes[i], previous[i])
	}
	return nil
}

// write writes the version of a put, a sum or a delete, with the ID of its operation. previous is of the value
// that it replaces, or zero.
func (m *Machine) write(b *storage.Batch, rev shard.Revision, op shard.OpID, o *shard.BatchOp, previous shard.KeyMeta) {
	h := storage.VersionHeader{Op: op, Tombstone: o.Kind == shard.KindDelete}
	if h.Tombstone {
		h.Version = min(previous.Version, 1)
	} else {
		h.KeyMeta = previous.AfterPut(rev, o.Lease)
		h.AttachRevision = attachRevision(o)
	}
	m.writeVersion(b, rev, o.Key, h, o.Value)
	m.setRecent(o.Key, rev, &h)
}

// setRecent passes a version that was written to Recent.
func (m *Machine) setRecent(key []byte, rev shard.Revision, h *storage.VersionHeader) {
	switch {
	case m.Recent == nil || h.Marker: // a marker leaves the key as it is
	case h.Tombstone:
		m.Recent.Set(key, 0, shard.KeyMeta{})
	default:
		m.Recent.Set(key, rev, h.KeyMeta)
	}
}

func (m *Machine) writeVersion(b *storage.Batch, rev shard.Revision, key []byte, h storage.VersionHeader, value []byte) {
	b.PutVersion(key, rev, h, value)
	m.count(key, value)
}

// count adds a write to the shard's counters.
func (m *Machine) count(key, value []byte) {
	m.state.Versions++
	m.state.Bytes += uint64(len(key) + len(value))
}

// ApplyMembership applies an encoded shard.MembershipChange. accepted reports whether the
// descriptor changed.
func (m *Machine) ApplyMembership(position raftgroup.Position, change []byte) (accepted bool, res raftgroup.Result, err error) {
	if err := m.beginEntry(position); err != nil {
		return false, raftgroup.Result{}, err
	}
	c, err := shard.DecodeMembershipChange(change)
	if err != nil {
		return false, raftgroup.Result{}, fmt.Errorf("entry %d: %w", position.Index, err)
	}
	// The leader checked the change when it proposed it. Another one may have been applied
	// since.
	next, refusal := c.Apply(&m.state.Descriptor)
	if refusal != nil {
		return false, raftgroup.Result{Err: refusal}, nil
	}
	m.state.Descriptor = next
	return true, raftgroup.Result{}, nil
}

// EndApply ends a turn: it adds the replicated state to the same batch as the data that it
// describes. If they were committed apart from each other, operations could be applied twice
// after a crash.
func (m *Machine) EndApply(b *storage.Batch, position raftgroup.Position) error {
	if !m.initialized || position.Index <= m.state.Applied || position.Term < m.state.AppliedTerm {
		return fmt.Errorf("a turn ends at entry %d of term %d, with entry %d of term %d applied",
			position.Index, position.Term, m.state.Applied, m.state.AppliedTerm)
	}
	m.state.Applied, m.state.AppliedTerm = position.Index, position.Term
	b.PutReplicaState(m.state.Descriptor.ID, &m.state)
	m.turn.closeView()
	return nil
}

// Published is called when the writes of the last turn are visible to new views.
func (m *Machine) Published() { m.turn.reset() }
