package restore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestKeysOfAnUnseenLeaseStayUnlessTheyAreLocks(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, source, target := t.Context(), newSite(t, clustertest.Config{}), newSite(t, clustertest.Config{})
	source.startBackup()
	hangs, goOn := make(chan struct{}, 1), make(chan struct{})
	source.files.Intercept(func(_ context.Context, op locationtest.Operation) error {
		if op.Kind == locationtest.Put && strings.Contains(op.Name, "/events/") {
			select {
			case hangs <- struct{}{}:
			default:
			}
			<-goOn
		}
		return nil
	})
	<-hangs
	lease := must(source.root.Grant(ctx, 24*time.Hour)).ID
	session := must(source.root.Grant(ctx, 5*time.Second)).ID
	source.put(fmt.Sprintf("lock/%x", int64(session)), "", client.WithLease(session))
	revision := source.put("key", "value", client.WithLease(lease))
	must(source.root.RevokeWithRevision(ctx, lease))
	must(source.root.RevokeWithRevision(ctx, session))
	close(goOn)
	source.awaitBackup()

	c, warned := target.from(source.files, repository.Goal{Revision: revision}), ""
	c.Warn = func(text string) { warned += text }
	must(Everything(ctx, c, EverythingOptions{}))
	if ttl := must(target.root.TimeToLive(ctx, lease)).TTL; ttl != unseenTTL || !strings.Contains(warned, lease.String()) {
		t.Errorf("the lease has a TTL of %v, and the warning is %q", ttl, warned)
	}
	switch l, err := target.root.TimeToLive(ctx, session); {
	case err != nil && !errors.Is(err, client.ErrLeaseNotFound): // it may have expired already
		t.Error(err)
	case l.TTL > client.LeaseTTLMin, !strings.Contains(warned, session.String()):
		t.Errorf("the lock has a TTL of %v, and the warning is %q", l.TTL, warned)
	}
}
