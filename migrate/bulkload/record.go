package bulkload

import (
	"context"
	"errors"
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// ErrNotNew: the cluster has been used, and nothing was changed. The error's text has the evidence. Load into another cluster.
var ErrNotNew = errors.New("the cluster is not new")

// notNewError is ErrNotNew in the cluster's words.
type notNewError struct{ error }

func (e notNewError) Unwrap() []error { return []error{ErrNotNew, e.error} }

// OtherLoadError: the cluster is being loaded from another source, and nothing was changed. Resume that, or discard the cluster.
type OtherLoadError struct{ Record }

func (e *OtherLoadError) Error() string {
	resume := "run the command that began it again"
	if e.Command != "" {
		resume = "run `" + e.Command + "`"
	}
	return fmt.Sprintf("the cluster is half filled from %s; to finish that, %s; for anything else, discard its stores and start a new cluster, or fill it anew with --replace", e.Description, resume)
}

// Record is what a cluster knows about the load that fills it, or has filled it.
type Record struct {
	Identity, Description, Command string // of the Source
	FirstRevision                  client.Revision

	Finished    bool
	KeysWritten bool   // all of them: a load that resumes does not call Source.Keys
	NextKey     []byte // a load that resumes reads no key below it
	Keys, Bytes int64  // that are written
}

// phaseOf returns the phase at which a load resumes.
func phaseOf(r *pb.Restore) Phase {
	switch r.Phase {
	case catalog.RestoreFinished.String():
		return finished
	case catalog.RestoreEnding.String():
		return Ending
	}
	return min(max(Splitting, Phase(r.Progress.GetStepNumber())), Ending)
}

func markOf(r *pb.Restore) mark {
	p := r.Progress
	return mark{next: p.GetAcknowledgedKey(), amount: amount{keys: int64(p.GetKeysDone()), bytes: int64(p.GetBytesDone())}}
}

// ReadRecord returns the cluster's record, or nil if no load has begun in it.
func ReadRecord(ctx context.Context, t Target) (*Record, error) {
	got, err := Call(ctx, t, t.Admin.GetRestore, &pb.GetRestoreRequest{})
	r := got.GetRestore()
	if err != nil || r == nil || r.Phase == catalog.RestoreRefused.String() {
		return nil, err
	}
	phase, m := phaseOf(r), markOf(r)
	return &Record{Identity: r.Identity, Description: r.Description, Command: r.Command, FirstRevision: client.Revision(r.Revision),
		Finished: phase == finished, KeysWritten: phase > WritingKeys, NextKey: m.next, Keys: m.keys, Bytes: m.bytes}, nil
}

// Admit returns the error that Load gives to a source with an identity, if the cluster has this record.
func (r *Record) Admit(identity string) error {
	switch {
	case r.Identity == identity:
		return nil
	case r.Finished:
		return fmt.Errorf("%w: it was filled from %s; use a new cluster whose nodes start with empty stores", ErrNotNew, r.Description)
	}
	return &OtherLoadError{*r}
}

// Inspect changes nothing. It returns the cluster's record, or nil if a load could begin, or else ErrNotNew.
func Inspect(ctx context.Context, t Target) (*Record, error) {
	_, refusal := Call(ctx, t, t.Admin.BeginRestore, &pb.BeginRestoreRequest{Identity: "none", Revision: uint64(shard.InitialRevision + 1), DryRun: true})
	if !isRefusal(refusal) {
		return nil, refusal
	}
	if r, err := ReadRecord(ctx, t); r != nil || err != nil {
		return r, err
	}
	return nil, notNewError{refusal}
}

// isRefusal reports whether BeginRestore has found the cluster used, or filled by a load.
func isRefusal(err error) bool {
	invalid, ok := errors.AsType[*shard.InvalidError](err)
	return ok && (invalid.Field == "cluster" || invalid.Field == "restore")
}

// begin begins the load in the cluster, or finds where it has stopped.
func (l *loader) begin(ctx context.Context) error {
	s := &l.source
	begun, err := Call(ctx, l.target, l.target.Admin.BeginRestore,
		&pb.BeginRestoreRequest{Identity: s.Identity, Description: s.Description, Command: s.Command, Revision: uint64(s.FirstRevision)})
	if isRefusal(err) {
		return l.explainRefusal(ctx, err)
	}
	if l.result.TargetChanged = err == nil || !isFinal(err); err != nil { // an attempt without an answer may have begun
		return err
	}
	r := begun.Restore
	l.id, l.phase, l.mark = shard.RestoreID(r.Id), phaseOf(r), markOf(r)
	l.result.Resumed, l.result.FirstRevision = begun.Resumed, client.Revision(r.Revision)
	if l.phase == Ending {
		return l.rewriteUsers(ctx)
	}
	return nil
}

// rewriteUsers is for a load that resumes after its users. The source's identity does not cover them, so they may have
// changed. The cluster takes them until the end has begun.
func (l *loader) rewriteUsers(ctx context.Context) error {
	err := l.writeUsers(ctx)
	if err == nil {
		return nil
	}
	got, readErr := Call(ctx, l.target, l.target.Admin.GetRestore, &pb.GetRestoreRequest{})
	if readErr == nil && got.Restore.GetPhase() != catalog.RestoreLoading.String() {
		return nil
	}
	return err
}

// explainRefusal returns nil if the cluster has refused because this very load is finished.
func (l *loader) explainRefusal(ctx context.Context, refusal error) error {
	r, err := ReadRecord(ctx, l.target)
	switch {
	case err != nil:
		return err
	case r == nil, r.Identity == l.source.Identity && !r.Finished:
		return notNewError{refusal}
	}
	if err := r.Admit(l.source.Identity); err != nil {
		return err
	}
	l.phase, l.mark.amount = finished, amount{keys: r.Keys, bytes: r.Bytes}
	l.result.AlreadyDone, l.result.FirstRevision = true, r.FirstRevision
	return nil
}

// record makes one attempt to record the phase and the mark. It returns the record, which another process may have taken further.
func (l *loader) record(ctx context.Context) (*pb.Restore, error) {
	total := l.mark.bytes
	if l.phase <= WritingKeys {
		total = max(total, l.bytesTotal)
	}
	updated, err := l.target.Admin.UpdateRestore(ctx, &pb.UpdateRestoreRequest{Id: uint64(l.id), Progress: &pb.RestoreProgress{
		StepNumber: uint32(l.phase), Step: l.phase.String(),
		AcknowledgedKey: l.mark.next, KeysDone: uint64(l.mark.keys), BytesDone: uint64(l.mark.bytes), BytesTotal: uint64(total),
	}})
	return updated.GetRestore(), err
}

// enterPhase records the phase, and goes on from where the record is.
func (l *loader) enterPhase(ctx context.Context) error {
	return l.target.Repeat(ctx, func(ctx context.Context) error {
		r, err := l.record(ctx)
		if err == nil {
			l.phase, l.mark = phaseOf(r), markOf(r)
		}
		return err
	})
}

// overtaken reports whether another process has completed the phase. That may be why it has failed here: rows are refused once
// authentication is on, and everything is after the end.
func (l *loader) overtaken(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, l.target.attemptTimeout())
	defer cancel()
	got, err := l.target.Admin.GetRestore(ctx, &pb.GetRestoreRequest{})
	if err != nil || got.Restore.GetId() != uint64(l.id) || phaseOf(got.Restore) <= l.phase {
		return false
	}
	l.mark = markOf(got.Restore)
	return true
}
