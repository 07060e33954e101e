package backup

import (
	"cmp"
	"strings"
	"sync"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
)

// report is what a process tells the cluster and its caller. It outlasts chains. It is safe for concurrent use.
//
// Invariant: position and restorable are backed by durable files.
type report struct {
	mu         sync.Mutex
	chain      repository.ChainID // "": none has its first files
	position   client.Revision
	restorable repository.Timestamp // of an earlier chain, until this one has a full backup
	copying    *Progress            // nil: no full backup is under way
	full       Progress             // of the last complete one

	repositoryGone bool // nothing is restorable until it is back

	// Troubles besides calls that fail, the most urgent first:
	stall     func() string // why the events do not advance; may be nil
	unexpired string        // why old backups stay
	broke     string        // why the last chain broke, until the new one has its second full backup
}

func (r *report) update(change func(*report)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(r)
}

// inherit takes what is restorable from the files of the record's chain, which may be nil. Until that has a full
// backup, the record tells the end of an earlier one.
func (r *report) inherit(record *pb.Backup, chain *repository.Chain) {
	var end repository.Timestamp
	switch {
	case chain == nil || len(chain.FullBackups) == 0:
		end.Revision, end.Time = client.Revision(record.RestorableRevision), time.Unix(0, record.RestorableUnixNanos)
	case len(chain.Windows) > 0:
		w := chain.Windows[len(chain.Windows)-1]
		end = repository.Timestamp{Revision: w.Last, Time: w.LastTime}
	}
	if end.Revision != 0 && !end.Time.IsZero() {
		r.update(func(r *report) { r.restorable = end })
	}
}

func (r *report) endChain(broken *breakError) {
	r.update(func(r *report) {
		r.chain, r.position = "", 0
		r.copying, r.stall = nil, nil
		r.broke = broken.Error()
	})
}

func (r *report) setBreak(cause string) { r.update(func(r *report) { r.broke = cause }) }

// describe returns the record without owner and location. failure is a call that fails now, or empty.
func (r *report) describe(failure string) *pb.Backup {
	r.mu.Lock()
	defer r.mu.Unlock()
	if failure == "" && r.stall != nil {
		failure = r.stall()
	}
	b := &pb.Backup{Chain: string(r.chain), Position: uint64(r.position), Trouble: strings.ToValidUTF8(cmp.Or(failure, r.unexpired, r.broke), "?")}
	b.TroubleIsBreak = failure == "" && r.unexpired == "" && r.broke != ""
	if r.restorable.Revision != 0 && !r.repositoryGone {
		b.RestorableRevision, b.RestorableUnixNanos = uint64(r.restorable.Revision), max(r.restorable.Time.UnixNano(), 1)
	}
	if r.copying != nil {
		b.Copy = &pb.FullCopy{BytesDone: uint64(r.copying.Bytes), BytesTotal: uint64(r.copying.TotalBytes)}
	}
	return b
}

func (r *report) result() Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Result{Chain: r.chain, Revision: r.restorable.Revision, Time: r.restorable.Time, Keys: r.full.Keys, Bytes: r.full.Bytes}
}
