package backup

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/retry"
)

// recordState is the cluster's record of its backup at one moment.
type recordState struct {
	backup  *pb.Backup // nil: there is none
	version *pb.BackupVersion
}

func (s recordState) hasVersionOf(other recordState) bool {
	return s.version.GetCounter() == other.version.GetCounter() && s.version.GetNonce() == other.version.GetNonce()
}

// stoppedSince reports whether somebody has stopped the backup that an earlier state shows. Another one may have begun since. A
// record that is missing under a lower counter was not stopped: the cluster has gone back in time.
func (s recordState) stoppedSince(earlier recordState) bool {
	return earlier.backup != nil && s.version.GetCounter() > earlier.version.GetCounter() &&
		(s.backup == nil || s.backup.BeganUnixNanos != earlier.backup.BeganUnixNanos)
}

// errRecordLost says that the record is not what its owner wrote last. The backup was stopped, a standby has taken over, or the
// cluster has gone back in time.
var errRecordLost = errors.New("the record of the backup has changed")

// record writes the record for its owner. It is safe for concurrent use.
type record struct {
	process *process
	content func() *pb.Backup // what to write

	lock chan struct{} // has an element while the fields below are in use
	// state is what the last write has made.
	state     recordState
	writtenAt time.Time
	written   *pb.Backup // without the fields that nodes set
	// unanswered is a write that may have taken effect. Only its repetition finds that out.
	unanswered *pb.UpdateBackupRequest
	lost       bool
}

// write writes the record, and returns its new counter.
//
// Its success proves that this process is still the owner, and that the cluster has not gone back in time since the last write. So
// all that was read from the cluster before belongs to one history. Every image of the cluster that lacks some of it has a lower counter.
func (r *record) write(ctx context.Context) (counter uint64, err error) {
	err = r.locked(ctx, func() error {
		err := r.writeLocked(ctx)
		counter = r.state.version.GetCounter()
		return err
	})
	return counter, err
}

// keepFresh writes the record when it has changed, and at least once per heartbeat. It returns when ctx ends. Under load the files
// of events have written it already.
func (r *record) keepFresh(ctx context.Context) error {
	tuning := r.process.Tuning
	for {
		if err := retry.Sleep(ctx, tuning.Interval/2); err != nil {
			return err
		}
		err := r.locked(ctx, func() error {
			age := time.Since(r.writtenAt)
			if age >= tuning.Takeover/heartbeatsPerTakeover || age >= tuning.Interval*5/4 && !proto.Equal(r.written, r.content()) {
				return r.writeLocked(ctx)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
}

// heartbeatsPerTakeover is how many writes of an idle owner must fail before a standby takes over.
const heartbeatsPerTakeover = 3

func (r *record) locked(ctx context.Context, f func() error) error {
	select {
	case r.lock <- struct{}{}:
		defer func() { <-r.lock }()
		return f()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (r *record) writeLocked(ctx context.Context) error {
	if r.lost {
		return errRecordLost
	}
	if r.unanswered != nil {
		if err := r.sendLocked(ctx); err != nil {
			return err
		}
	}
	r.unanswered = &pb.UpdateBackupRequest{Expected: r.state.version, Backup: r.content()}
	asked := time.Now()
	if err := r.sendLocked(ctx); err != nil {
		return err
	}
	r.process.compareClocks(r.state.backup.GetUpdatedUnixNanos(), asked)
	return nil
}

func (r *record) sendLocked(ctx context.Context) error {
	var res *pb.UpdateBackupResponse
	err := r.process.retry.do(ctx, "update the record of the backup", func(ctx context.Context) (err error) {
		res, err = call(ctx, r.process.Admin.UpdateBackup, r.unanswered)
		return err
	})
	if err != nil {
		return err
	}
	if !res.Updated {
		r.lost = true
		return errRecordLost
	}
	r.state, r.writtenAt = recordState{res.Backup, res.Version}, time.Now()
	r.written, r.unanswered = r.unanswered.Backup, nil
	return nil
}
