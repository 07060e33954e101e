package standby

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// A source that is put back to a copy or a snapshot keeps its ID, and soon passes the standby's position again with
// other writes. Following it would mix two histories, or delete the only copy of the writes that it has lost.
//
// To go back, a cluster has to stop. So the standby records which processes of the source were running, and goes on
// while they still are. Otherwise it compares the two clusters first (history_compare.go). A new process needs a new
// connection, so within a session the question is asked again only after one was made. etcd's grpc-proxy keeps its
// connections and resumes watches, so behind it the question precedes every change of the standby.

var errRestarted = errors.New("the source has restarted, so the standby must be compared with it")

// history checks that a source has the standby's history. It outlasts sessions, with what the standby's record
// lacks. confirm and renew are safe for concurrent use.
type history struct {
	cfg     Config
	source  Source
	checked atomic.Pointer[sighting] // the last one at which the source had the history
	// pinnedWitness is the last witness of which the record has only the pinned prefix.
	pinnedWitness atomic.Pointer[[]byte]

	unfinished *difference // that was read from this history, and that the next session may resume
}

type sighting struct {
	continuity  *pb.Continuity
	connections uint64 // that had been made before
}

func newHistory(cfg Config, source Source) *history {
	h := &history{cfg: cfg, source: source}
	h.checked.Store(&sighting{})
	return h
}

func (h *history) continuity() *pb.Continuity { return h.checked.Load().continuity }

// establish returns the source as the record would have it, if the standby may follow it. It changes neither cluster.
func (h *history) establish(ctx context.Context, status *pb.Status) (*pb.Source, error) {
	source, now, err := h.look(ctx, status)
	if err != nil {
		return nil, err
	}
	if err := h.checkWitness(ctx, status); err != nil {
		return nil, err
	}
	if standbykeeper.Mode(status.Record) != role.Copying { // a copy compares all keys after an attachment anyway
		if err := h.compareIfRestarted(ctx, status, now); err != nil {
			return nil, err
		}
	}
	h.checked.Store(now)
	return source, nil
}

func (h *history) compareIfRestarted(ctx context.Context, status *pb.Status, now *sighting) error {
	own := h.checked.Load()
	before, running := own.continuity, now.continues(own)
	if !running {
		recorded := &pb.Continuity{Processes: status.Record.Continuity.GetProcesses(),
			Time: cmp.Or(status.Record.Continuity.GetTime(), status.Record.Position.GetTime())}
		before, running = cmp.Or(status.Record.Continuity, before), keptRunning(recorded, now.continuity)
	}
	rewound, err := h.source.isRewound(ctx, before)
	switch {
	case err != nil:
		return err
	case rewound:
		return h.compare(ctx, status, "its Raft log is too short for its revision, which suggests a restore")
	case status.Record.Stopped != "":
		return h.compare(ctx, status, "the standby has rejected it before")
	case !running:
		return h.compare(ctx, status, "")
	}
	return nil
}

// reconnect replaces the client of a Kiloraft after a session has failed to begin, and returns why that was. The old
// client waits for ever if the source has lost a split or an election that it knows of, or has a new ID.
func (h *history) reconnect(ctx context.Context, status *pb.Status, cause error) error {
	_, isKiloraft := h.source.(*Cluster)
	if !isKiloraft || isRefusal(cause) || h.source.connections() == h.checked.Load().connections {
		return cause
	}
	switch source, err := connect(ctx, h.cfg, status); {
	case isRefusal(err):
		return err
	case err == nil:
		h.source.Close()
		h.source = source
		h.checked.Store(&sighting{continuity: h.continuity()})
	}
	return cause
}

// confirm fails unless all that was read from the source so far belongs to the history.
func (h *history) confirm(ctx context.Context, status *pb.Status) error {
	before := h.checked.Load()
	if h.source.connections() != before.connections {
		return h.renew(ctx, status)
	}
	if !h.source.isProxied() {
		return nil
	}
	now, err := h.sight(ctx, before.connections) // renew would add an entry to etcd's log each time
	if err != nil || !now.continues(before) {
		return cmp.Or(err, errRestarted)
	}
	if len(now.continuity.Processes) == 0 { // two starts from one copy reach the same term
		return h.checkWitness(ctx, status)
	}
	return nil
}

// renew is confirm, and always learns the source's processes. So a rolling restart needs no comparison.
func (h *history) renew(ctx context.Context, status *pb.Status) error {
	return h.renewSince(ctx, status, h.checked.Load())
}

func (h *history) renewSince(ctx context.Context, status *pb.Status, before *sighting) error {
	_, now, err := h.look(ctx, status)
	if err != nil {
		return err
	}
	rewound, err := h.source.isRewound(ctx, before.continuity)
	if err != nil || rewound || !now.continues(before) {
		return cmp.Or(err, errRestarted)
	}
	if now.connections != before.connections {
		if err := h.checkWitness(ctx, status); err != nil {
			return err
		}
	}
	if len(now.continuity.Processes) == 0 {
		now.continuity.Processes = before.continuity.Processes
	}
	h.checked.Store(now)
	return nil
}

func (h *history) look(ctx context.Context, status *pb.Status) (source *pb.Source, now *sighting, err error) {
	connections := h.source.connections()
	if source, err = checkSource(ctx, h.cfg.Standby, h.source, status); err != nil {
		return nil, nil, err
	}
	now, err = h.sight(ctx, connections)
	return source, now, err
}

func (h *history) sight(ctx context.Context, connections uint64) (*sighting, error) {
	continuity, err := h.source.continuity(ctx)
	if err != nil {
		return nil, err
	}
	clock, err := h.cfg.Standby.Status(ctx)
	continuity.Time = clock.GetNow()
	return &sighting{continuity, connections}, err
}

// continues is keptRunning for two sightings of this process. An etcd that serves no metrics must answer on the same
// connections, and in the same term because those may end at a proxy.
func (s *sighting) continues(before *sighting) bool {
	if len(s.continuity.Processes) > 0 {
		return keptRunning(before.continuity, s.continuity)
	}
	return s.connections == before.connections && s.continuity.RaftTerm == before.continuity.GetRaftTerm()
}

// keptRunning reports whether at least half of the source's processes were running before. Members that were not seen
// before count only if none was. The uptime decides for a process whose start is unknown, as in earlier releases.
func keptRunning(before, now *pb.Continuity) bool {
	var known, same, older int
	for _, p := range now.Processes {
		ran := now.Time-p.Uptime < before.GetTime()
		if ran {
			older++
		}
		i := slices.IndexFunc(before.GetProcesses(), func(q *pb.Process) bool { return q.Member == p.Member })
		if i < 0 {
			continue
		}
		if start := before.Processes[i].Start; start != 0 && p.Start != 0 {
			ran = start == p.Start
		}
		known++
		if ran {
			same++
		}
	}
	if known > 0 {
		return 2*same >= known
	}
	return older > 0 && 2*older >= len(now.Processes)
}

// checkWitness compares the last key that was written, after and before the position. That notices most other
// histories without a scan, also that of a virtual machine which went back with its processes.
func (h *history) checkWitness(ctx context.Context, status *pb.Status) error {
	position, key := positionOf(status), status.Record.Position.GetWitness()
	if whole := h.pinnedWitness.Load(); whole != nil && len(key) > 0 && bytes.HasPrefix(*whole, key) {
		key = *whole
	}
	if _, err := newestRevision(ctx, h.source, position); err != nil {
		return err
	}
	revisions, end := []shard.Revision{position, max(position-1, shard.InitialRevision)}, shard.UserSpan().End
	if copied := status.Record.Copied; copied != nil {
		revisions, key, end = []shard.Revision{shard.Revision(copied.Revision)}, copied.Witness, copied.Cursor
	} else if standbykeeper.Mode(status.Record) == role.Copying {
		return nil
	}
	isCopied := func(row shard.Row) bool { return row.Key != nil && bytes.Compare(row.Key, end) < 0 }
	for _, at := range revisions {
		theirs, sourceErr := h.source.first(ctx, key, at)
		ours, err := h.cfg.Standby.first(ctx, key, at)
		switch err = cmp.Or(sourceErr, err); {
		case isCompacted(err): // there is nothing to compare
		case err != nil:
			return err
		case !sameRow(theirs, ours) && (isCopied(theirs) || isCopied(ours)):
			return otherHistoryf("it has different keys at revision %d", at)
		}
	}
	return nil
}

// newestRevision fails if the source is behind the standby's position.
func newestRevision(ctx context.Context, source Source, position shard.Revision) (shard.Revision, error) {
	newest, err := source.revision(ctx)
	if err == nil && newest < position {
		err = otherHistoryf("it is at revision %d, but the standby is at %d", newest, position)
	}
	return newest, err
}

func checkID(status *pb.Status, id string) error {
	if recorded := status.Record.Source; recorded != nil && recorded.Id != id {
		return otherHistoryf("it is %s, but the standby is following %s", id, recorded.Id)
	}
	return nil
}

// checkSource returns the source as the record would have it, if the standby may go on with it.
func checkSource(ctx context.Context, standby *Cluster, source Source, status *pb.Status) (*pb.Source, error) {
	found, err := source.describe(ctx, status)
	if err != nil {
		return nil, err
	}
	if err := checkID(status, found.Id); err != nil {
		return nil, err
	}
	own, err := standby.recoveries(ctx)
	found.Recoveries = append(found.Recoveries, own...)
	if hasNewRecovery(status, found.Recoveries) {
		return nil, otherHistoryf("a shard in one of the two clusters was recovered and may have lost writes")
	}
	return found, err
}

func hasNewRecovery(status *pb.Status, recoveries []uint64) bool {
	recorded := status.Record.Source
	isNew := func(n uint64) bool { return !slices.Contains(recorded.Recoveries, n) }
	return recorded.GetName() != "" && slices.ContainsFunc(recoveries, isNew)
}
