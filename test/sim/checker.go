package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Checker watches every replica of the cluster and compares what they do. It keeps the first
// violation; the run ends there.
type Checker struct {
	loop         *Loop
	trace        *Trace
	cluster      *Cluster // set by NewCluster
	leaders      map[shardTerm]shard.ReplicaID
	lastTerms    map[shard.ID]uint64 // that have a leader
	logs         map[shard.ID]map[uint64]*appliedEntry
	states       map[logIndex]firstReport
	contents     map[logIndex]firstReport
	durableIndex map[replicaOnNode]uint64
	writes       writeLog
	// installing has the replicas that are installing a snapshot.
	installing     map[shardOnNode]bool
	promises       promises
	removed        map[replicaKey]string // and the node they were on
	removals       int
	installs       int            // of snapshots
	gcThresholdMax shard.Revision // highest one of any shard
	compaction     compactionLog
	coverage       coverage
	versions       versionLog
	policy         policyLog
	splits         map[shard.ID]logIndex // children, and where the split is logged
	merges         mergeLog
	highWater      map[shard.ID]highWater
	bindingPin     *pins.Pin // see check_pins.go; nil: none
	// onWriteIf gets each write of a role.KindWriteIf once. It is nil unless the cluster is or has a standby.
	onWriteIf func(key, value []byte)
	// onApply are called when a replica has applied a command without a refusal. They must not keep the command, or act at once.
	onApply          []func(*Node, shard.ID, *shard.Command)
	corruptNode      string // the node with a flipped bit on its disk
	corruptionsFound int    // times that the corruption was detected
	hadCorruption    bool   // some disk was corrupt at some time
	violation        error
	ignore           func(error) bool // see Config.Ignore
}

// highWater is the highest last revision and GC threshold that any replica of a shard has had.
type highWater struct{ lastRevision, gcThreshold shard.Revision }

type shardTerm struct {
	shard shard.ID
	term  uint64
}

type logIndex struct {
	shard shard.ID
	index uint64
}

type replicaOnNode struct {
	node    shard.NodeID
	shard   shard.ID
	replica shard.ReplicaID
}

// appliedEntry is an entry as the first replica applied it.
type appliedEntry struct {
	term uint64
	ops  []uint64 // hashes, in order
	by   string
	full bool // ops is complete
}

// firstReport is the state or content at an index, and the node that reported it first.
type firstReport struct {
	text string
	by   string
}

// shardOnNode identifies a shard's replica by the name of its node.
type shardOnNode struct {
	node  string
	shard shard.ID
}

// NewChecker returns a checker that has seen nothing.
func NewChecker(loop *Loop, trace *Trace) *Checker {
	return &Checker{loop: loop, trace: trace, leaders: make(map[shardTerm]shard.ReplicaID),
		lastTerms: make(map[shard.ID]uint64), logs: make(map[shard.ID]map[uint64]*appliedEntry),
		states: make(map[logIndex]firstReport), contents: make(map[logIndex]firstReport), durableIndex: make(map[replicaOnNode]uint64),
		writes: newWriteLog(), versions: newVersionLog(), policy: newPolicyLog(), installing: make(map[shardOnNode]bool), removed: make(map[replicaKey]string), splits: make(map[shard.ID]logIndex),
		merges: newMergeLog(), highWater: make(map[shard.ID]highWater),
		promises: promises{votes: make(map[voteKey]shard.ReplicaID), last: make(map[replicaKey]promised)}}
}

// Fail records a violation. Only the first one counts, because later ones may follow from it.
//
// A failed read of a corrupt disk is not a violation.
func (ck *Checker) Fail(format string, args ...any) {
	if ck.corruptNode != "" && slices.ContainsFunc(args, isCorruption) {
		ck.corruptionsFound++
		ck.trace.Event(ck.loop.Now(), ck.corruptNode, "detects the corruption of its disk")
		return
	}
	if ck.violation == nil {
		failure := fmt.Errorf(format, args...)
		if ck.ignore != nil && ck.ignore(failure) {
			return
		}
		ck.violation = failure
		ck.trace.Event(ck.loop.Now(), "sim", "violation: %v", ck.violation)
	}
}

// check records err as a violation, unless it is nil.
func (ck *Checker) check(err error) {
	if err != nil {
		ck.Fail("%w", err)
	}
}

func isCorruption(arg any) bool {
	err, ok := arg.(error)
	return ok && (pebble.IsCorruptionError(err) || errors.Is(err, storage.ErrDamaged) || errors.Is(err, storage.ErrCondemned))
}

// Err returns the first violation, or nil.
func (ck *Checker) Err() error { return ck.violation }

// checkLeader rejects two leaders in one term of a shard. It includes the leaders that followers
// know of: they learn of them only by messages.
func (ck *Checker) checkLeader(id shard.ID, l raftgroup.Leadership) {
	if l.Leader == 0 {
		return
	}
	key := shardTerm{id, l.Term}
	ck.lastTerms[id] = max(ck.lastTerms[id], l.Term)
	switch first, known := ck.leaders[key]; {
	case !known:
		ck.leaders[key] = l.Leader
		ck.checkLeases(id, l.Term)
	case first != l.Leader:
		ck.Fail("shard %d has two leaders in term %d: replicas %d and %d", id, l.Term, first, l.Leader)
	}
}

// logEntry returns the entry at an index as the first replica applied it. If another replica
// applied an entry of another term there, the log has forked.
func (ck *Checker) logEntry(o *observedMachine, position raftgroup.Position) *appliedEntry {
	log := ck.logs[o.shard]
	if log == nil {
		log = make(map[uint64]*appliedEntry)
		ck.logs[o.shard] = log
	}
	e := log[position.Index]
	if e == nil {
		e = &appliedEntry{term: position.Term, by: o.node}
		log[position.Index] = e
	}
	if e.term != position.Term {
		ck.Fail("shard %d forks at index %d: %s applied term %d, %s term %d", o.shard, position.Index, e.by, e.term, o.node, position.Term)
	}
	return e
}

// checkState compares the replicated state of all replicas at an index.
func (ck *Checker) checkState(node string, s *storage.ReplicaState, text string) {
	index := logIndex{s.Descriptor.ID, s.Applied}
	switch first, known := ck.states[index]; {
	case !known:
		ck.states[index] = firstReport{text, node}
	case first.text != text:
		ck.Fail("shard %d differs at index %d:\n  %s: %s\n  %s: %s", index.shard, index.index, first.by, first.text, node, text)
	}
}

// replicaApplied is the applied index of one replica.
type replicaApplied struct {
	replica replicaOnNode
	applied uint64
}

// appliedIndexes returns the applied index of every replica in a store, synced or not.
func (ck *Checker) appliedIndexes(node shard.NodeID, e *storage.Engine) (all []replicaApplied) {
	ck.eachState(e, func(r storage.ReplicaRecord, s *storage.ReplicaState) {
		all = append(all, replicaApplied{replicaOnNode{node, r.Shard, r.Replica}, s.Applied})
	})
	return all
}

// recordDurable records that a result of appliedIndexes is durable.
func (ck *Checker) recordDurable(all []replicaApplied) {
	for _, a := range all {
		ck.durableIndex[a.replica] = max(ck.durableIndex[a.replica], a.applied)
	}
}

// checkRecovered rejects a store that restarts with less than was durable.
func (ck *Checker) checkRecovered(node shard.NodeID, e *storage.Engine) {
	ck.eachState(e, func(r storage.ReplicaRecord, s *storage.ReplicaState) {
		if want := ck.durableIndex[replicaOnNode{node, r.Shard, r.Replica}]; s.Applied < want {
			ck.Fail("node %d restarted with shard %d applied to %d; %d was synced", node, r.Shard, s.Applied, want)
		}
	})
}

func (ck *Checker) eachState(e *storage.Engine, each func(storage.ReplicaRecord, *storage.ReplicaState)) {
	replicas, err := e.Replicas()
	if err != nil {
		ck.Fail("list of replicas: %v", err)
	}
	for _, r := range replicas {
		if !r.Initialized {
			continue
		}
		s, ok, err := e.ReplicaState(r.Shard)
		if err != nil || !ok {
			ck.Fail("state of shard %d, which is listed: ok=%v err=%v", r.Shard, ok, err)
			continue
		}
		each(r, &s)
	}
}

// Observe wraps the state machine of a replica, so the checker sees every call of its group.
func (ck *Checker) Observe(node *Node, g *raftgroup.Group, m raftgroup.Machine) raftgroup.Machine {
	o := &observedMachine{Machine: m, checker: ck, host: node, engine: node.engine, node: node.Name, id: node.ID, shard: g.Shard(), replica: g.Replica()}
	o.applied = m.Applied()
	if on, gone := ck.removed[replicaKey{o.shard, o.replica}]; gone {
		ck.Fail("%s makes replica %d of shard %d, which was removed from %s", node.Name, o.replica, o.shard, on)
	}
	return o
}

// nodeCrashed forgets unfinished installs and removals of a node.
func (ck *Checker) nodeCrashed(node string) {
	maps.DeleteFunc(ck.installing, func(on shardOnNode, _ bool) bool { return on.node == node })
	maps.DeleteFunc(ck.removed, func(_ replicaKey, on string) bool { return on == node })
}
