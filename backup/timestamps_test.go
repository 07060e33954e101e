package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// A file of events also ends when it is full, however far away the next timestamp is.
func TestNoEventsAreAheadOfTheUsers(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	h.start(func(cfg *Config) { cfg.Tuning.Interval = time.Hour })
	h.awaitRecord("the full backup is complete", func(b *pb.Backup) bool { return b.RestorableRevision != 0 })
	policies := func() int {
		return strings.Count(strings.Join(h.files.Names(""), " "), "/policy-")
	}
	before := policies()
	must(etcdpb.NewAuthClient(h.conn).RoleAdd(h.ctx, &etcdpb.AuthRoleAddRequest{Name: "new"}))
	secret := must(h.client.Put(h.ctx, []byte("secret"), make([]byte, 9<<10)))
	must(h.client.Put(h.ctx, []byte("next"), nil))
	clustertest.Eventually(t, "the secret is restorable", func() error {
		windows := must(must(repository.Open(h.ctx, h.files, nil)).Survey(h.ctx)).Windows()
		if len(windows) == 0 || windows[0].Last < secret {
			return fmt.Errorf("the backup has %v", windows)
		}
		return nil
	})
	if policies() == before {
		t.Error("the backup has the secret, but not the change of users before it")
	}
}
