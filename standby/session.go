package standby

import (
	"bytes"
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// accessAgeMax is how often the users of an etcd before 3.5 are read. That takes a snapshot each time.
const accessAgeMax = 10 * time.Minute

// writer changes the standby's record, one request after the other. It is safe for concurrent use.
type writer struct {
	// ctx outlasts the callers' tasks: after an abandoned request the sequence number is unknown.
	ctx     context.Context
	service pb.StandbyClient
	history *history
	mu      sync.Mutex // is held during a request
	last    atomic.Pointer[answer]
	lastID  uint64 // of the last request, whose answer may be lost
}

type answer struct {
	*pb.Status
	received time.Time
}

func (w *writer) status() *pb.Status       { return w.last.Load().Status }
func (w *writer) position() shard.Revision { return positionOf(w.status()) }

// now returns the time by the standby's clock, with which it computes the lag.
func (w *writer) now() int64 {
	a := w.last.Load()
	return a.Now + int64(time.Since(a.received))
}

func (w *writer) advance(q *pb.AdvanceRequest) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.history.confirm(w.ctx, w.status()); err != nil {
		return err
	}
	q.Id, q.Sequence, q.Continuity = rand.Uint64(), w.status().Record.Sequence, w.history.continuity()
	w.lastID = q.Id
	status, err := w.service.Advance(w.ctx, q)
	if err == nil {
		w.last.Store(&answer{status, time.Now()})
	}
	return err
}

// wroteLast reports whether nobody else has changed a record since the writer's last answer.
func (w *writer) wroteLast(r *pb.Record) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return r.Sequence == w.status().Record.Sequence || (w.lastID != 0 && r.LastRequest == w.lastID)
}

// session feeds the standby until the first error.
type session struct {
	*writer
	cfg       Config
	source    Source
	leases    *leases
	access    *pb.Access     // that was written last
	compacted shard.Revision // the standby has compacted at least up to it
	pins      sourcePins

	asked        atomic.Uint64 // a recent answer of ask
	failingPolls atomic.Int32
}

// newSession takes over from any other process. status is settled.
func newSession(ctx context.Context, h *history, status *pb.Status) (s *session, err error) {
	cfg, source := h.cfg, h.source
	s = &session{writer: &writer{ctx: ctx, service: cfg.Standby.service, history: h}, cfg: cfg, source: source}
	s.last.Store(&answer{status, time.Now()})
	resumed, err := s.resume(ctx)
	if err == nil && !resumed {
		err = s.attach(ctx)
	}
	if err != nil {
		return nil, err
	}
	s.leases = &leases{source: source, standby: s.writer, named: map[uint64]shard.Revision{}}
	s.leases.stored, err = cfg.Standby.listLeases(ctx)
	return s, err
}

func (s *session) attach(ctx context.Context) error {
	s.history.unfinished = nil
	source, err := s.history.establish(ctx, s.status())
	if err != nil {
		return err
	}
	return s.advance(&pb.AdvanceRequest{Change: &pb.AdvanceRequest_Attach{Attach: source}})
}

func (s *session) isCopying() bool { return standbykeeper.Mode(s.status().Record) == role.Copying }

// ask returns the source's newest revision, with the time before the question.
func (s *session) ask(ctx context.Context) (*pb.Checkpoint, error) {
	now := s.now()
	newest, err := newestRevision(ctx, s.source, s.position())
	if err == nil {
		s.asked.Store(uint64(newest))
	}
	return &pb.Checkpoint{Revision: uint64(newest), Time: now}, err
}

func (s *session) syncAccess(ctx context.Context, ageMax time.Duration) error {
	access, err := s.source.access(ctx, ageMax)
	if err != nil {
		return err
	}
	access.Attempt = s.status().Record.Attempt
	if proto.Equal(access, s.access) {
		return nil
	}
	if _, err := s.ask(ctx); err != nil { // a wiped source must not switch authentication off
		return err
	}
	if err := s.history.confirm(ctx, s.status()); err != nil {
		return err
	}
	s.access = nil
	if _, err = s.service.ReplaceAccess(s.ctx, access); err == nil {
		s.access = access
	}
	return err
}

// piece is a pb.Piece whose rows are neither sorted nor encoded yet.
type piece struct {
	rows           []shard.Row
	bytes          int
	seal           *pb.Checkpoint
	endsDifference bool
	copied         *pb.Copied
}

func (p *piece) add(row shard.Row) {
	const framingBytesMax = 48
	p.rows = append(p.rows, row)
	p.bytes += len(row.Key) + len(row.Value) + framingBytesMax
}

func (p *piece) isFull() bool { return p.bytes >= standbykeeper.PieceBytes }

func (s *session) write(ctx context.Context, p piece) error {
	if err := s.awaitPins(ctx, p.rows); err != nil {
		return err
	}
	if err := s.leases.provide(ctx, p.rows); err != nil {
		return err
	}
	slices.SortFunc(p.rows, func(a, b shard.Row) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(a.Revision, b.Revision))
	})
	rows := make(shard.RestoreRows, 0, p.bytes)
	for _, row := range p.rows {
		rows = rows.Append(row.Key[1:], row.Value, row.Revision, row.KeyMeta)
	}
	encoded := &pb.Piece{Rows: rows, Seal: p.seal, EndsDifference: p.endsDifference, Copied: p.copied}
	if err := s.advance(&pb.AdvanceRequest{Change: &pb.AdvanceRequest_Piece{Piece: encoded}}); err != nil {
		return err
	}
	if sent := p.seal.GetWitness(); sent != nil && !bytes.Equal(sent, s.status().Record.Position.GetWitness()) {
		s.history.pinnedWitness.Store(new(bytes.Clone(sent)))
	}
	return nil
}
