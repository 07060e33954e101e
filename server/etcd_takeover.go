package server

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/rpc/await"
)

const (
	takeoverPoll = 20 * time.Millisecond
	// takeoverPatience is the time between two lines that say what a takeover waits for.
	takeoverPatience = 10 * time.Second
)

// EtcdFiles are those that Config.Member describes in its field Etcd. All methods may be repeated.
type EtcdFiles interface {
	// Check reads all keys, and sets the digest of that field. It is called first.
	Check(ctx context.Context) error
	// Load fills the new cluster. conn is an admin's.
	Load(ctx context.Context, c *client.Client, conn grpc.ClientConnInterface) error
	// Fence keeps etcd from starting on the files, for good.
	Fence() error
}

// checkEtcdFiles answers probes meanwhile: a supervisor would kill a member that reads a large database in silence.
func (s *server) checkEtcdFiles(ctx context.Context) error {
	if s.cfg.EtcdFiles == nil {
		return nil
	}
	defer s.refuseOnEtcdPort()()
	return s.cfg.EtcdFiles.Check(ctx)
}

// takeoverRunner runs a member's steps of the takeover of etcd's data directories.
type takeoverRunner struct {
	*server
	members *node.Members
}

// awaitReady returns nil once the member is ready, after any steps that the roster has for it.
func (t takeoverRunner) awaitReady(ctx context.Context) error {
	patience := time.Tick(takeoverPatience)
	for {
		select {
		case <-t.members.Ready():
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-patience:
			t.logWait()
		case <-time.After(takeoverPoll):
			if err := t.step(ctx); err != nil {
				return fmt.Errorf("the takeover of etcd's data has failed, and resumes at the next start: %w", err)
			}
		}
	}
}

// step ignores the errors of the roster's changes: the step is then repeated.
func (t takeoverRunner) step(ctx context.Context) error {
	switch files, step := t.cfg.EtcdFiles, t.members.TakeoverStep(); {
	case t.node.Founding().Err() != nil:
	case step == catalog.Loads && files != nil:
		if err := t.load(ctx); err != nil {
			return err
		}
		_, _ = await.MetaWrite(ctx, t.members.EndLoad)
	case step == catalog.Fences:
		if files != nil { // or else an earlier process has done it
			if err := files.Fence(); err != nil {
				return err
			}
		}
		_, _ = await.MetaWrite(ctx, t.members.EndFence)
	default:
		return nil
	}
	_, _ = await.Result(ctx, t.members.Read)
	return nil
}

func (t takeoverRunner) load(ctx context.Context) error {
	address := t.advertise // which a peer certificate names
	if t.security.secret != nil {
		address = t.listener.Addr().String() // the advertised one may work only from outside
	}
	asErrors := func(ctx context.Context, method string, q, r any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		options ...grpc.CallOption) error {
		return api.Error(invoke(ctx, method, q, r, conn, options...))
	}
	conn, err := grpc.NewClient("passthrough:///"+address, append(api.DialOptions(),
		grpc.WithContextDialer(t.links.direct.Context),
		grpc.WithTransportCredentials(t.security.credentials()), grpc.WithUnaryInterceptor(asErrors))...)
	if err != nil {
		return err
	}
	defer conn.Close()
	return t.cfg.EtcdFiles.Load(ctx, client.FromRouter(t.node.Router()), conn)
}

func (t takeoverRunner) logWait() {
	var waitsFor []string
	for _, m := range t.members.Known() {
		if m.Takeover == catalog.Loads || m.Takeover == catalog.Fences {
			waitsFor = append(waitsFor, m.PeerURLs[0])
		}
	}
	switch {
	case waitsFor != nil:
		t.log.Info("waiting for other members to take over etcd's data; check their logs", "members", waitsFor)
	case t.members.Known().IsTakingOver():
		t.log.Error("the member that was loading etcd's data has lost that data; stop all members, remove " +
			"member/kiloraft on each, and repair that member using etcd")
	}
}
