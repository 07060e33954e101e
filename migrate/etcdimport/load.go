package etcdimport

// A load resumes only at the revision that it began with. A restoring shard can neither be read nor take a delete. So after a move to a
// later revision it would serve keys that the source has deleted meanwhile, beside values that were written after that.

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

// ErrCannotResume: the source lacks the keys with which an earlier import has half filled the target. Use the source and the
// Config.SkipUnsupported of that import, or a new cluster, or Config.Replace.
var ErrCannotResume = errors.New("the interrupted import cannot resume")

// firstCopy gives the target the state of one revision of the source.
func (m *importer) firstCopy(ctx context.Context) error {
	if m.result.Way != InBulk {
		return m.copy(ctx)
	}
	err := m.load(ctx)
	if !errors.Is(err, bulkload.ErrNotNew) {
		return err
	}
	m.result.Way, m.result.Skipped = PutsIntoUsed, 0 // it was written while the source was read
	if err := cmp.Or(m.checkEmpty(ctx), m.checkLogin()); err != nil {
		return err
	}
	return m.copy(ctx)
}

// load is the first copy in bulk.
func (m *importer) load(ctx context.Context) error {
	keys, err := newStaged()
	if err != nil {
		return err
	}
	defer keys.close()
	revision, err := m.stage(ctx, keys)
	if err != nil {
		return err
	}
	identity := identityOf(revision, keys.digest.Sum(nil))
	var first client.Revision
	switch {
	case m.interrupted == nil:
		first, err = m.firstRevision(ctx, revision)
	case identity == m.interrupted.Identity:
		first = m.interrupted.FirstRevision
	default:
		err = m.otherSource(errors.New("this source has other keys at that revision"))
	}
	if err != nil {
		return err
	}
	leases, err := m.leases.plan(ctx, keys.leases)
	if err != nil {
		return err
	}
	if err := m.rereadUsers(ctx); err != nil {
		return err
	}
	m.Chosen(InBulk)
	if r := m.interrupted; r != nil {
		m.Warn(fmt.Sprintf("resuming the import of %s, after %s", r.Description, words.Plural(r.Keys, "key")))
	}
	loaded, err := bulkload.Load(ctx, m.Target, bulkload.Source{
		Identity: identity, Description: fmt.Sprintf("revision %s of %s", words.Count(revision), m.SourceName), Command: m.Command,
		FirstRevision: first, Spans: keys.spans, Keys: keys.keys, Leases: leases.list, Policy: m.users.toLoad(),
	}, bulkload.Options{Progress: m.reportLoad, Warn: m.Warn})
	m.result.TargetChanged, m.result.Resumed = loaded.TargetChanged, loaded.Resumed
	switch {
	case err != nil:
		m.result.Unserved = m.result.Unserved || loaded.TargetChanged
		return err
	case loaded.AlreadyDone:
		return fmt.Errorf("%w: another import has filled it meanwhile", ErrNotEmpty)
	}
	m.interrupted, m.prepared = nil, true
	m.result.Unserved, m.result.SourceRevision = false, revision
	m.result.Revision, m.result.Leases = loaded.FirstRevision, len(leases.all)
	if err = m.checkLoadedUsers(ctx); err == nil && !m.endsWithLoad() {
		err = m.leases.adopt(ctx, leases)
	}
	if err != nil || loaded.FirstRevision >= m.MinRevision {
		return err
	}
	m.result.Revision, err = m.advance(ctx, revision) // the load began without Config.MinRevision
	return err
}

// stage reads the keys of the interrupted load's revision, or else of the newest. It returns the revision.
func (m *importer) stage(ctx context.Context, keys *staged) (revision int64, err error) {
	if m.interrupted != nil {
		revision = m.interrupted.revision
	}
	m.result.Keys = 0
	revision, err = m.source.keys(ctx, revision, func(kv *mvccpb.KeyValue, total int64) error {
		if ok, err := m.count(kv, total); !ok {
			return err
		}
		return keys.add(kv)
	})
	switch {
	case errors.Is(err, errCompacted) && m.interrupted != nil:
		return 0, m.cannotResume("etcd has compacted that revision since")
	case errors.Is(err, errNoSuchRevision):
		return 0, m.otherSource(err)
	case err != nil:
		return 0, err
	}
	return revision, keys.finish()
}

func (m *importer) cannotResume(reason string) error {
	return fmt.Errorf("%w: it was copying %s, and %s", ErrCannotResume, m.interrupted.Description, reason)
}

func (m *importer) otherSource(difference error) error {
	return m.cannotResume(fmt.Sprintf("%v; it was begun by `%s`", difference, m.interrupted.Command))
}

func (m *importer) reportLoad(p bulkload.Progress) {
	if p.Phase == bulkload.WritingKeys {
		m.Progress(Progress{Phase: Writing, Done: p.Done, Total: p.Total})
	} else {
		m.Progress(Progress{Phase: Loading, Step: p.Phase.String()})
	}
}

// abandonLoad ends an interrupted load with the keys that it has, so that puts can replace them. They are served
// until then, so the load gets the users of the source.
func (m *importer) abandonLoad(ctx context.Context) error {
	if m.interrupted == nil {
		return nil
	}
	m.result.Unserved, m.result.TargetChanged = false, true // the end may take effect even if the call fails
	r := m.interrupted
	m.interrupted = nil
	onlyUsers := bulkload.Source{Identity: r.Identity, Description: r.Description, FirstRevision: r.FirstRevision,
		Policy: m.users.toLoad()}
	if _, err := bulkload.Load(ctx, m.Target, onlyUsers, bulkload.Options{}); err != nil {
		return err
	}
	return m.checkLoadedUsers(ctx)
}

// checkLoadedUsers follows a load. One whose end had begun before it was resumed has kept the users that it had.
func (m *importer) checkLoadedUsers(ctx context.Context) error {
	if m.users.wanted == nil {
		return nil
	}
	if m.isShutOut(ctx) {
		m.usersWritten()
		return nil
	}
	m.users.written = &policy{} // the target's users are the import's own
	return m.writeUsers(ctx)
}
