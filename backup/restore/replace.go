package restore

// Replace works with the calls of ordinary clients, so watches and caches stay right. Each step compares the cluster
// with the backup and changes what differs, so all of them may be repeated.
//
//	1  compare all keys, which also finds damage; ask for confirmation; set locality pins
//	2  wait until a continuous backup has the present state                      the point of no return
//	3  users, roles and authentication, which may cut off a writer               replace_users.go
//	4  advance the revision, if the backup's clients may have seen higher ones
//	5  leases and keys, until the keys are found right                           replace_leases.go, replace_keys.go
//	6  settings and limits, which might have obstructed the keys                 replace_limits.go

import (
	"context"
	"errors"
	"fmt"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

const (
	replaceScope = "replace"
	// passesMax leaves one pass to repair what a client has written during the first, and one to find that right.
	passesMax = 3
	// backupWait bounds the wait for a continuous backup, which is asked each backupPoll.
	backupWait, backupPoll = 10 * time.Second, 100 * time.Millisecond
	// stateLag is how long a change of users or settings takes to show in the record of a backup. An idle one does not tell
	// more often that there was none.
	stateLag = 4 * time.Second
)

// ErrClientsWrite: the keys were never all as in the backup. Stop the clients, and repeat the restore.
var ErrClientsWrite = errors.New("clients keep changing restored keys")

// ReplaceOptions are what Replace takes.
type ReplaceOptions struct {
	EverythingOptions
	Auth  etcdpb.AuthClient
	Login bulkload.Login // with which Config.Target and Auth call
	// Confirm is told what will change, before anything does. Its error ends the restore. It may be nil.
	Confirm func(ReplaceResult) error
}

// ReplaceResult describes a call of Replace, also one that has failed. Its counts are of the differences that it found.
type ReplaceResult struct {
	Point
	Loaded        *Result // if it is not nil, the cluster was new and Everything has filled it; nothing else is set
	TargetChanged bool    // perhaps by an earlier call; after an error, repeat the restore or Cancel it
	KeyChanges
	Granted, Revoked int // leases
	UserChanges      int // of users, roles and their rights
	Settings, Limits int
	DroppedPins      []*pins.Pin // of the backup, which the cluster does not have
	AuthEnabled      bool
}

// replacement is one call of Replace.
type replacement struct {
	Config
	options ReplaceOptions
	began   time.Time
	record  *prefixRecord
	load    *bulkload.Record // nil: the cluster has none

	plan    *repository.Plan
	pinning bulkload.PinPlan
	reader  *repository.Reader
	leases  *leaseSet
	order   bulkload.Order
	total   int64           // bytes, an estimate
	advance client.Revision // to which the cluster's revision is raised; 0: it stays
	result  ReplaceResult
}

// Replace gives a cluster the state of a backup, whatever it has, or resumes doing that. When it returns nil there was
// a moment at which the cluster had all keys of the backup, and no other key from before the call. Its errors are
// ErrClientsWrite, bulkload.ErrNoLogin, and those of Everything and Prefix.
func Replace(ctx context.Context, c Config, o ReplaceOptions) (ReplaceResult, error) {
	r := &replacement{Config: c.withDefaults(), options: o, began: time.Now()}
	if err := r.inspect(ctx); err != nil {
		return r.result, err
	}
	if r.load == nil || r.isLoading() {
		loaded, err := Everything(ctx, c, o.EverythingOptions)
		if !r.isUpToPuts(err) {
			return ReplaceResult{Loaded: &loaded}, err
		}
	}
	err := r.run(ctx)
	return r.result, err
}

func (r *replacement) inspect(ctx context.Context) (err error) {
	if r.record, err = readPrefixRecord(ctx, r.Target, nil); err != nil {
		return err
	}
	listed, err := bulkload.Call(ctx, r.Target, r.Target.Admin.ListPrefixRestores, &pb.ListPrefixRestoresRequest{})
	for _, other := range listed.GetRestores() {
		if len(other.Target) > 0 { // doctor would go on to recommend a command that spoils the result
			return &UnfinishedError{unfinishedOf(other)}
		}
	}
	if err == nil {
		r.load, err = bulkload.ReadRecord(ctx, r.Target)
	}
	return err
}

func (r *replacement) isLoading() bool { return r.load != nil && !r.load.Finished }

// isUpToPuts reports whether an error of Everything says that only puts can restore the cluster.
func (r *replacement) isUpToPuts(err error) bool {
	_, begun := errors.AsType[*UnfinishedError](err)
	_, otherLoad := errors.AsType[*bulkload.OtherLoadError](err)
	return begun || otherLoad || errors.Is(err, ErrCannotResume) || errors.Is(err, bulkload.ErrNotNew)
}

func (r *replacement) run(ctx context.Context) (err error) {
	if r.plan, r.result.Point, err = r.record.plan(ctx, &r.Config, replaceScope); err != nil {
		return err
	}
	if err := r.chooseUsers(ctx, r.plan, r.result.Point, r.options.EverythingOptions); err != nil {
		return err
	}
	r.result.TargetChanged = r.result.Resumed && !r.DryRun
	if r.pinning, r.result.DroppedPins, err = r.planAllPins(ctx, r.plan, r.isForeign(r.load)); err != nil {
		return err
	}
	if r.options.Confirm == nil && !r.DryRun {
		if err := r.record.begin(ctx); err != nil {
			return err
		}
	}
	r.announce(r.plan, r.result.Point)
	var spans []bulkload.Span
	if r.reader, spans, err = r.open(ctx, r.plan, nil, nil); err == nil {
		defer r.reader.Close()
		r.total = bytesOf(spans)
		err = r.compare(ctx)
	}
	if r.DryRun {
		return err
	}
	if err == nil && r.options.Confirm != nil {
		err = r.options.Confirm(r.result)
	}
	if err == nil {
		err = r.change(ctx)
	}
	r.record.replaced = err == nil && (r.isForeign(r.load) || r.isLoading())
	return r.record.end(ctx, err, r.result.TargetChanged)
}

// compare reads all that the restore needs, and counts the differences. It changes nothing.
func (r *replacement) compare(ctx context.Context) (err error) {
	if err := r.chooseRevision(ctx); err != nil {
		return err
	}
	if r.result.UserChanges, err = r.compareUsers(ctx); err != nil {
		return err
	}
	if r.isLoading() {
		if err := r.checkLoadedKeys(ctx); err != nil {
			return err
		}
		r.Warn("warning: the cluster is partly loaded from " + r.load.Description +
			"; those keys will be deleted, and are not included in the counts")
	}
	pass := &keyPass{replacement: r, phase: phaseComparing, dryRun: true, blind: r.isLoading()}
	if r.result.KeyChanges, err = pass.run(ctx); err != nil {
		return err
	}
	if r.order, err = r.Target.ChooseOrder(ctx, r.AllowTies); err != nil {
		return err
	}
	r.order.NoteCost(pass.absent.keys, r.Warn)
	if pass.requeued > 0 {
		r.Warn(fmt.Sprintf("warning: to restore the order of locks and elections, %s will be deleted and re-created; "+
			"stop their clients first", words.Plural(pass.requeued, "key")))
	}
	saved, err := r.readLeases(ctx, r.reader)
	if err != nil {
		return err
	}
	r.leases = &leaseSet{target: r.Target, saved: saved}
	if !r.isLoading() {
		missing, surplus, err := r.leases.compare(ctx)
		if err != nil {
			return err
		}
		r.result.Granted, r.result.Revoked = len(missing), len(surplus)
	}
	return r.replaceSettingsAndLimits(ctx, true)
}

// chooseRevision leaves the revision alone in the backup's own cluster. That has allocated all that clients have seen,
// unless it has come back from disk images.
func (r *replacement) chooseRevision(ctx context.Context) error {
	current, err := r.revision(ctx)
	if err != nil || (!r.isForeign(r.load) && current >= max(r.plan.Revision, r.options.MinRevision)) {
		return err
	}
	history := bulkload.History{Highest: r.plan.HighestRevision, Time: r.plan.HighestTime}
	r.advance, err = r.Target.FirstRevision(ctx, history, r.options.MinRevision, r.Warn)
	return err
}

func (c *Config) revision(ctx context.Context) (newest client.Revision, err error) {
	err = c.Target.Repeat(ctx, func(ctx context.Context) (err error) {
		newest, err = c.Target.Client.Revision(ctx)
		return err
	})
	return newest, err
}

func (c *Config) advanceRevision(ctx context.Context, revision client.Revision) error {
	request := &pb.AdvanceRevisionRequest{Revision: uint64(revision)}
	_, err := bulkload.Call(ctx, c.Target, c.Target.Admin.AdvanceRevision, request)
	return err
}

func (r *replacement) change(ctx context.Context) error {
	if err := r.record.begin(ctx); err != nil {
		return err
	}
	if err := r.setPins(ctx, r.pinning); err != nil {
		return err
	}
	if err := r.awaitBackup(ctx); err != nil {
		return err
	}
	r.result.TargetChanged = true
	if r.isLoading() {
		if err := r.abandonLoad(ctx); err != nil {
			return err
		}
	}
	if err := r.addRevocations(ctx); err != nil {
		return err
	}
	if err := r.replaceUsers(ctx); err != nil {
		return err
	}
	if r.advance != 0 {
		if err := r.advanceRevision(ctx, r.advance); err != nil {
			return err
		}
	}
	stop := r.leases.keepAlive(ctx)
	defer stop()
	keysErr := r.replaceKeys(ctx)
	if keysErr != nil && !errors.Is(keysErr, ErrClientsWrite) {
		return keysErr
	}
	if err := errors.Join(keysErr, r.replaceSettingsAndLimits(ctx, false)); err != nil {
		return err
	}
	stop()
	return r.leases.renew(ctx, 0)
}

// awaitBackup lets a continuous backup save the state that is about to be replaced, and tells how to get that back. A
// revision would not do: users and settings change without one.
func (r *replacement) awaitBackup(ctx context.Context) error {
	if r.result.Resumed {
		return nil
	}
	present, err := r.revision(ctx)
	if err != nil {
		return err
	}
	r.Progress(Progress{Phase: phaseAwaiting})
	// A timestamp is taken after its state was read. So only the second one since the begin is sure to have all changes.
	var first int64
	for deadline := time.Now().Add(backupWait); ; time.Sleep(backupPoll) {
		got, err := bulkload.Call(ctx, r.Target, r.Target.Admin.GetBackup, &pb.GetBackupRequest{})
		b := got.GetBackup()
		restorable := b.GetRestorableUnixNanos()
		if first == 0 && restorable > r.began.UnixNano() {
			first = restorable
		}
		hasState := (first != 0 && restorable > first) || time.Since(r.began) > stateLag || b.GetOwner() == ""
		switch {
		case b == nil:
			return err
		case client.Revision(b.RestorableRevision) >= present && hasState:
			at := time.Unix(0, b.RestorableUnixNanos).UTC().Format(time.RFC3339Nano)
			r.Warn("to undo this restore, restore from " + b.Location + " with --replace --time " + at)
			return nil
		case b.Owner == "" || time.Now().After(deadline):
			r.Warn("warning: the cluster's backup is behind and does not yet contain the state before this restore")
			return nil
		}
	}
}

// replaceKeys repeats its pass until one finds all keys of the backup right. They were so when that pass began.
func (r *replacement) replaceKeys(ctx context.Context) error {
	phase := bulkload.WritingKeys.String()
	for n := 1; ; n++ {
		surplus, err := r.leases.grantMissing(ctx)
		if err != nil {
			return err
		}
		pass := &keyPass{replacement: r, phase: phase}
		found, err := pass.run(ctx)
		if err == nil {
			err = r.leases.revoke(ctx, surplus) // their holders must learn that their locks are gone
		}
		if n == 1 {
			r.result.KeyChanges = found
		}
		switch wrong := found.Written + found.Changed + pass.requeued; {
		case err != nil:
			return err
		case n > 1 && wrong == 0 && found.Deleted > 0:
			r.Warn(fmt.Sprintf("warning: clients are still writing; deleted %s that they created, "+
				"but later keys will remain",
				words.Plural(found.Deleted, "new key")))
			return nil
		case wrong+found.Deleted == 0:
			return nil
		case n == passesMax:
			return fmt.Errorf("%w, such as %s", ErrClientsWrite, quoted(pass.example))
		}
		phase = phaseChecking
	}
}
