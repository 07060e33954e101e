package standby

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/migrate/etcdimport"
)

// memberTimeout bounds connecting to a member, and opening a stream.
const memberTimeout = 2 * time.Second

// member is one endpoint of etcd.
type member struct {
	*etcdimport.Reader
	endpoint   string
	advertised *endpoint       // its own URL that was reachable; nil if none was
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
			return fmt.Errorf("%w; a promotion requires all members: start this one, or remove it from etcd", err)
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
			r.advertised = e.chooseURL(ctx, m, parseEndpoint(r.endpoint))
		}
		if !m.IsLearner && reached[m.ID] == nil {
			return fmt.Errorf("--from does not include etcd member %q at %q; list every member, not a load balancer",
				m.Name, strings.Join(m.ClientURLs, ","))
		}
	}
	return err
}

// chooseURL returns a URL of a member that leads to it from here, or nil. It prefers the endpoint at which the member
// has answered.
func (e *etcd) chooseURL(ctx context.Context, m *etcdpb.Member, reached endpoint) (chosen *endpoint) {
	for _, text := range m.ClientURLs {
		url := parseEndpoint(text).on(reached)
		if url.address == reached.address {
			return &reached
		}
		if chosen == nil && e.leadsTo(ctx, url, m.ID) {
			chosen = &url
		}
	}
	return chosen
}

// leadsTo reports whether a URL leads to a member. One like localhost:2379 may lead to the standby instead, so the
// member must answer there. Another may need other credentials, and counts unless a stranger answers.
func (e *etcd) leadsTo(ctx context.Context, url endpoint, member uint64) bool {
	if err := url.probe(ctx); err != nil {
		return false
	}
	cfg := e.cfg
	cfg.Endpoints, cfg.Timeout = []string{url.String()}, memberTimeout
	if !url.usesTLS(cfg) && parseEndpoint(e.cfg.Endpoints[0]).usesTLS(cfg) { // the password must stay encrypted
		cfg.User, cfg.Password = "", ""
	}
	other, err := openEtcd(ctx, cfg)
	if err != nil {
		return !url.isLocal() && !errors.Is(err, etcdimport.ErrSourceIsKiloraft)
	}
	defer other.Close()
	s, err := other.Status(ctx)
	if err != nil {
		return !url.isLocal()
	}
	return s.Header.GetMemberId() == member
}
