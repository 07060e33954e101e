package restore

import (
	"context"
	"errors"
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/backup"
	"github.com/kiloraft/kiloraft/internal/backup/repository"
	"github.com/kiloraft/kiloraft/internal/testkit/clustertest"
	"github.com/kiloraft/kiloraft/internal/testkit/cputest"
)

func TestAuthenticationThatWasEnabledWhileTheBackupWasAway(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, source := t.Context(), newSite(t, clustertest.Config{})
	running, stop := context.WithCancel(ctx)
	stopped := make(chan error)
	go func() {
		_, err := backup.Run(running, source.backupConfig())
		stopped <- err
	}()
	source.awaitBackup()
	stop()
	must(0, <-stopped)
	must(source.auth.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: "root", Password: password}))
	must(source.auth.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	must(source.auth.AuthEnable(ctx, &etcdpb.AuthEnableRequest{}))
	goal := repository.Goal{Revision: source.put("secret", "value")}
	source.deleteAll("secret")
	source.startBackup()

	for _, replaces := range []bool{false, true} {
		target := newSite(t, clustertest.Config{})
		c, warned := target.from(source.files, goal), ""
		if must(Everything(ctx, dryRunOf(c), EverythingOptions{LastSavedUsers: true})).AuthEnabled {
			t.Error("the last saved users have authentication")
		}
		c.Warn = func(text string) { warned += text }
		if replaces {
			target.put("used", "")
			must(Replace(ctx, c, ReplaceOptions{Auth: etcdpb.NewAuthClient(target.Conn())}))
		} else {
			must(Everything(ctx, c, EverythingOptions{}))
		}
		if _, err := c.Target.Client.Get(ctx, []byte("secret")); err == nil || errors.Is(err, client.ErrNotFound) {
			t.Errorf("a read without a login: %v", err)
		}
		if len(target.scan("secret", 0)) != 1 || !strings.Contains(warned, "authentication is enabled") {
			t.Errorf("root lacks the secret, or the warning is %q", warned)
		}
	}
}

func dryRunOf(c Config) Config {
	c.DryRun = true
	return c
}
