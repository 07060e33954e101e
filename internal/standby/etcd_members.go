package standby

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/internal/etcd/etcdimport"
	"github.com/kiloraft/kiloraft/internal/retry"
)

// A member of etcd has stopped when it refuses connections and a stream from before has broken. Refusing alone proves
// nothing: after SIGTERM etcd closes its port at once, and renews leases on open streams for seconds. A tunnel that
// ends does both, so an address that the member advertises must refuse.

const (
	stopPollInterval = 50 * time.Millisecond
	memberTimeout    = 2 * time.Second // of connecting, or of opening a stream
)

// member is one endpoint of etcd.
type member struct {
	*etcdimport.Reader
	endpoint   string
	advertised string          // its own URL that was reachable; empty if none was
	stream     context.Context // ends when the stream breaks
}

func (e *etcd) closeMembers() {
	for _, m := range e.members {
		m.Close()
	}
	e.members = nil
}

// checkHandover connects to each endpoint. Together they must be all voters.
func (e *etcd) checkHandover(ctx context.Context) error {
	e.closeMembers()
	reached := map[uint64][]*member{}
	for _, endpoint := range e.cfg.Endpoints {
		cfg := e.cfg
		cfg.Endpoints = []string{endpoint}
		r, err := etcdimport.Open(ctx, cfg)
		if err != nil {
			return fmt.Errorf("%w; a promotion needs all members: start this one, or remove it from etcd", err)
		}
		m := &member{Reader: r, endpoint: endpoint}
		e.members = append(e.members, m)
		h, err := e.readHeader(ctx, r)
		if err != nil {
			return fmt.Errorf("%s: %w", endpoint, err)
		}
		reached[h.MemberId] = append(reached[h.MemberId], m)
	}
	q := &etcdpb.MemberListRequest{Linearizable: true}
	list, err := etcdimport.Call(ctx, e.Reader, etcdpb.NewClusterClient(e.Conn()).MemberList, q)
	for _, m := range list.GetMembers() {
		for _, r := range reached[m.ID] {
			r.advertised = chooseURL(ctx, m.ClientURLs, r.endpoint)
		}
		if !m.IsLearner && reached[m.ID] == nil {
			return fmt.Errorf("--from lacks etcd's member %q at %q; list each member, and no load balancer",
				m.Name, strings.Join(m.ClientURLs, ","))
		}
	}
	return err
}

// chooseURL returns one that accepts connections, or "". It prefers the endpoint.
func chooseURL(ctx context.Context, urls []string, endpoint string) (chosen string) {
	for _, url := range urls {
		if url == endpoint || strings.HasSuffix(url, "//"+endpoint) {
			return endpoint
		}
		if chosen == "" && dial(ctx, url) == nil {
			chosen = url
		}
	}
	return chosen
}

func (e *etcd) stopAdvice() string {
	for _, m := range e.members {
		if m.advertised == "" {
			return "Then run this command with --source-stopped beside this one.\n" +
				"It cannot see " + m.endpoint + " stop, because it reaches no URL that this member advertises."
		}
	}
	return "The standby serves as soon as they refuse connections.\n" +
		"If their machines or addresses vanish instead, run this command with --source-stopped beside this one."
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

// awaitStopped returns when one round finds all members stopped. A supervisor may start one again meanwhile.
func (e *etcd) awaitStopped(ctx context.Context) error {
	for {
		running := 0
		for _, m := range e.members {
			switch {
			case m.stream.Err() == nil || m.advertised == "":
				running++
			case !refuses(ctx, m.advertised):
				running++
				m.Conn().ResetConnectBackoff()
				_ = m.openStream(ctx) // the next round tries again
			}
		}
		if running == 0 {
			return nil
		}
		if err := retry.Sleep(ctx, stopPollInterval); err != nil {
			return err
		}
	}
}

func refuses(ctx context.Context, endpoint string) bool {
	err := dial(ctx, endpoint)
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT)
}

func dial(ctx context.Context, endpoint string) error {
	network := "tcp"
	if scheme, rest, ok := strings.Cut(endpoint, "://"); ok {
		endpoint = rest
		if strings.HasPrefix(scheme, "unix") {
			network = "unix"
		}
	}
	conn, err := (&net.Dialer{Timeout: memberTimeout}).DialContext(ctx, network, endpoint)
	if err == nil {
		_ = conn.Close()
	}
	return err
}
