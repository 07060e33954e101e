package standby

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/network/retry"
)

// A member of etcd has stopped when it refuses connections and a stream from before has broken. Refusing alone proves
// nothing: after SIGTERM etcd closes its port at once, and renews leases on open streams for seconds. A tunnel that
// ends does both, so an address that the member advertises must refuse.
//
// Only the operator knows that it will stay stopped. The fence fails etcd's older liveness probe, and the restart that
// follows looks like a stop.

const (
	stopPollInterval = 50 * time.Millisecond
	reminderInterval = 15 * time.Second // at which the operator hears of the members that still run
	// confirmationAgeMax keeps an answer that came too early from counting for a later restart.
	confirmationAgeMax = 30 * time.Second
)

var errUnconfirmedStop = errors.New("cannot ask whether etcd has stopped, because there is no terminal. The fence " +
	"fails etcd's /health check, and if a supervisor then restarts etcd, both clusters could serve clients. Pass " +
	"--await-confirmation, and run the command with --source-stopped after you stop etcd. If nothing restarts " +
	"etcd, pass --yes to promote as soon as all members refuse connections")

// warnOfUnconfirmedStop says before the fence where this command's own judgement may fail.
func (e *etcd) warnOfUnconfirmedStop(say func(string)) {
	say("warning: etcd's /health check fails while etcd is fenced. If a liveness probe then restarts etcd, " +
		"this command mistakes the restart for a shutdown, and both clusters will serve clients. " +
		"Disable the probe, or pass --await-confirmation instead of --yes.")
	for _, m := range e.members {
		if m.advertised == nil {
			say("warning: this command cannot see whether " + m.endpoint + " has stopped, because none of its " +
				"advertised URLs is reachable. After you stop it, confirm with --source-stopped.")
		}
	}
}

func (e *etcd) stopAdvice(h handover) string {
	if h.awaitConfirmation != nil {
		return "The standby will start serving after you confirm."
	}
	for _, m := range e.members {
		if m.advertised == nil {
			return "Then leave this command running, and run it again with --source-stopped in another shell."
		}
	}
	return "The standby will start serving as soon as they all refuse connections.\n" +
		"If their machines become unreachable instead, run this command with --source-stopped in another shell."
}

// awaitStopped returns when one round finds all members stopped. A supervisor may start one again meanwhile.
func (e *etcd) awaitStopped(ctx context.Context, h handover, confirmation *atomic.Bool) error {
	for reminded := time.Now(); ; {
		confirmed := confirmation.Load()
		var running []string
		for _, m := range e.members {
			if ok := m.hasStopped(ctx, confirmed); !ok {
				running = append(running, m.endpoint)
			}
		}
		switch {
		case h.awaitConfirmation != nil && !confirmed:
			reminded = time.Now()
		case len(running) == 0:
			return ctx.Err() // after a cancellation all calls fail
		case time.Since(reminded) > reminderInterval:
			h.say("Neither cluster is accepting writes: etcd at " + strings.Join(running, ",") + " may still be " +
				"running. If it has stopped, run this command with --source-stopped in another shell.")
			reminded = time.Now()
		}
		if err := retry.Sleep(ctx, stopPollInterval); err != nil {
			return err
		}
	}
}

// hasStopped takes silence for a stop only on the operator's word. It opens a new stream to a member that is back.
func (m *member) hasStopped(ctx context.Context, confirmed bool) bool {
	if m.stream.Err() == nil {
		return false
	}
	var listens bool
	if m.advertised != nil {
		err := m.advertised.probe(ctx)
		if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT) {
			return true
		}
		listens = err == nil
	}
	m.Conn().ResetConnectBackoff()
	err := m.openStream(ctx)
	return err != nil && confirmed && !listens
}

// openStream returns when the member has answered on a stream of renewals.
func (m *member) openStream(ctx context.Context) error {
	ctx, broken := context.WithCancel(ctx)
	defer time.AfterFunc(memberTimeout, broken).Stop()
	m.stream = ctx
	stream, err := etcdpb.NewLeaseClient(m.Conn()).LeaseKeepAlive(ctx)
	if err == nil {
		_ = stream.Send(&etcdpb.LeaseKeepAliveRequest{}) // Recv returns the error
		_, err = stream.Recv()
	}
	if err != nil {
		broken()
		return fmt.Errorf("%s: %w", m.endpoint, err)
	}
	go func() {
		_, _ = stream.Recv() // etcd sends nothing more
		broken()
	}()
	return nil
}
