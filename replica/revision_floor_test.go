package replica

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/replica/internal/closed"
	"github.com/kiloraft/kiloraft/shard"
)

// forgetfulRevisions confirms revisions without noting them, which a RevisionClient must not do.
type forgetfulRevisions struct{ RevisionClient }

func (forgetfulRevisions) NewestKnown() shard.Revision { return 0 }

func TestLeaderClosesOnlyRevisionsThatItsNodeKnows(t *testing.T) {
	for name, closeUpTo := range map[string]func(w *idleWatch, r *Replica, revision shard.Revision){
		"question": func(_ *idleWatch, r *Replica, revision shard.Revision) {
			closedSource{r}.CloseUpTo(revision, func(closed.Revision) {})
		},
		"watch": func(_ *idleWatch, r *Replica, revision shard.Revision) { r.source.Load().CloseUpTo(revision) },
		"last write": func(_ *idleWatch, r *Replica, revision shard.Revision) {
			r.machine.State().LastRevision = revision
			r.updateFeed()
		},
		"read": func(w *idleWatch, _ *Replica, revision shard.Revision) {
			w.store.cfg.Revisions = forgetfulRevisions{w.revisions}
			w.send(target(7), shard.Command{Kind: shard.KindGet, Key: []byte("\x02c"), Revision: revision})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newIdleWatch(t, true)
			r, _ := w.store.Replica(7)
			w.store.learnRevision(8)
			closeUpTo(w, r, 8)
			defer func() {
				const want = "shard 7 is closed up to revision 9, and its node knows only 8"
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("the panic is %q, want %q", got, want)
				}
			}()
			closeUpTo(w, r, 9)
		})
	}
}
