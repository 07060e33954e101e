package admin

// Invariant: no call revokes the certificate of its own caller, or one that a live node shows. So somebody is left who
// can undo it, and the nodes stay connected. The caller is checked against the list that the change replaces, so of
// two admins who revoke each other at once, one fails.

import (
	"context"
	"crypto/x509"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/revocation"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// importedSkewMax is how far the times of a list from elsewhere may be ahead. An entry of a name with a later time
// would cover certificates that have yet to be issued.
const importedSkewMax = 24 * time.Hour

// listEdit returns the successor of a list of revoked certificates. It may run more than once.
type listEdit func(revocation.List) (revocation.List, error)

// RevokeCertificate revokes certificates, or undoes that. It returns when all nodes that answer enforce the result.
func (s *Service) RevokeCertificate(
	ctx context.Context, q *pb.RevokeCertificateRequest,
) (*pb.RevokeCertificateResponse, error) {
	guard, err := s.newListGuard(ctx)
	if err != nil {
		return nil, err
	}
	edit, err := editOf(q, guard.nodes)
	if err != nil {
		return nil, err
	}
	var before, after revocation.List
	change := func(current *auth.View, next *auth.Policy) (err error) {
		if !guard.caller.RightsUnder(current).IsRoot() {
			return &shard.DeniedError{Reason: "the caller's certificate is revoked, or its user has lost the role root"}
		}
		before = next.Revocations
		err = guard.apply(next, edit)
		after = next.Revocations
		return err
	}
	r := &pb.RevokeCertificateResponse{}
	if q.DryRun {
		var view *auth.View
		if view, err = await.Meta(ctx, s.cfg.Node.Policy().Read); err == nil {
			err = change(view, view.Policy().Clone())
		}
	} else {
		r.PendingNodes, err = s.commitRevocation(ctx, change)
	}
	if err != nil {
		return nil, err
	}
	r.Changed = !slices.Equal(before, after)
	for _, c := range clientsOf(guard.nodes) {
		if after.Includes(describedBy(c.Certificate)) {
			r.Connections += c.Connections
		}
	}
	return r, nil
}

// commitRevocation returns the nodes that have not confirmed the change.
func (s *Service) commitRevocation(
	ctx context.Context, change func(*auth.View, *auth.Policy) error,
) (pending []uint64, _ error) {
	policy, err := await.MetaWrite(ctx, func(done func(*auth.Policy, error)) { s.cfg.Node.Policy().Change(change, done) })
	if err != nil {
		return nil, err
	}
	nodes, err := s.nodeCertificates(ctx)
	for _, n := range nodes {
		if !n.Live || n.PolicyRevision < policy.Revision {
			pending = append(pending, n.Id)
		}
	}
	return pending, err
}

func editOf(q *pb.RevokeCertificateRequest, nodes []*pb.NodeCertificates) (listEdit, error) {
	given := slices.DeleteFunc([]int{len(q.Name), len(q.Serial), len(q.Certificate), len(q.List)},
		func(size int) bool { return size == 0 })
	if len(given) != 1 || (q.Undo && len(q.List) > 0) {
		return nil, invalidf("request", "needs exactly one of a name, a serial number and a certificate")
	}
	now := time.Now().UnixNano()
	entry := revocation.Entry{Name: q.Name, Serial: q.Serial, UnixNanos: now}
	switch {
	case len(q.List) > 0:
		added, err := revocation.DecodeList(q.List)
		if err != nil {
			return nil, invalidf("list", "is malformed: %v", err)
		}
		return merging(added.NotAfter(now + int64(importedSkewMax))), nil
	case len(q.Certificate) > 0:
		leaf, err := x509.ParseCertificate(q.Certificate)
		if err != nil {
			return nil, invalidf("certificate", "is malformed: %v", err)
		}
		c := revocation.Of(leaf)
		if entry = revocation.EntryFor(c, now); q.Undo && entry.Check() == nil {
			return func(l revocation.List) (revocation.List, error) { return l.Accept(c, now) }, nil
		}
	case q.Name != "":
		for _, c := range clientsOf(nodes) { // the clock of its CA may be ahead of this node's
			if c.Certificate.GetName() == q.Name {
				entry.UnixNanos = max(entry.UnixNanos, c.Certificate.IssuedUnixNanos)
			}
		}
	}
	if err := entry.Check(); err != nil {
		return nil, invalidf("request", "is invalid: %v", err)
	}
	if q.Undo {
		return func(l revocation.List) (revocation.List, error) { return l.Undo(entry), nil }, nil
	}
	return func(l revocation.List) (revocation.List, error) { return l.Revoke(entry) }, nil
}

func merging(added revocation.List) listEdit {
	return func(l revocation.List) (revocation.List, error) { return l.Merge(added) }
}

// listGuard keeps the invariant for one call.
type listGuard struct {
	caller authn.Caller
	nodes  []*pb.NodeCertificates
	silent uint64 // a node that is heard, but has not reported its certificates; 0: none
}

func (s *Service) newListGuard(ctx context.Context) (_ *listGuard, err error) {
	if err := s.cfg.Node.ClusterVersions().Require(clusterversion.V16); err != nil {
		return nil, invalidf("revoking a certificate", "%v", err)
	}
	g := &listGuard{caller: authn.FromContext(ctx)}
	g.nodes, err = s.nodeCertificates(ctx)
	for _, n := range g.nodes {
		if !n.Live && s.cfg.SupportedBy(shard.NodeID(n.Id)) {
			g.silent = n.Id
		}
	}
	return g, err
}

// apply changes the list of a policy, unless that breaks the invariant.
func (g *listGuard) apply(p *auth.Policy, edit listEdit) error {
	list, err := edit(p.Revocations)
	if err != nil {
		return invalidf("the entry", "does not fit: %v", err)
	}
	if g.caller.IsRevokedBy(list) {
		return invalidf("the list of revoked certificates", "would cover the one that this command uses; use another "+
			"admin certificate, which `kiloraft cert create-client NAME --admin` creates")
	}
	for _, n := range g.nodes {
		for _, port := range n.Ports {
			isCovered := func(c *pb.Certificate) bool {
				return list.Includes(describedBy(c)) && !p.Revocations.Includes(describedBy(c))
			}
			if slices.ContainsFunc(port.Own, isCovered) {
				return invalidf("the list of revoked certificates", "would cover that of node %d, which is live; "+
					"give the node another certificate first, or decommission it", n.Id)
			}
		}
	}
	if g.silent != 0 && hasNewRevocation(p.Revocations, list) {
		return notReadyf("node %d is live, but has not reported its certificates in time; try again", g.silent)
	}
	p.SetRevocations(list)
	return nil
}

func hasNewRevocation(before, after revocation.List) bool {
	merged, err := before.Merge(slices.DeleteFunc(slices.Clone(after), func(e revocation.Entry) bool { return e.Exempt }))
	return err != nil || !slices.Equal(merged, before)
}

// adoptRevocations returns what adds the list of a backup or of a standby's source to a policy.
func (s *Service) adoptRevocations(
	ctx context.Context, own, foreign revocation.List,
) (adopt func(*auth.Policy) error, _ error) {
	if merged, err := own.Merge(foreign); err == nil && slices.Equal(merged, own) {
		return func(*auth.Policy) error { return nil }, nil
	}
	guard, err := s.newListGuard(ctx)
	return func(p *auth.Policy) error { return guard.apply(p, merging(foreign)) }, err
}

func clientsOf(nodes []*pb.NodeCertificates) (clients []*pb.ConnectedCertificate) {
	for _, n := range nodes {
		for _, port := range n.Ports {
			clients = append(clients, port.Clients...)
		}
	}
	return clients
}

func describedBy(c *pb.Certificate) revocation.Certificate {
	return revocation.Certificate{Name: c.GetName(), Serial: c.GetSerial(), Issuer: c.GetIssuer(),
		Issued: time.Unix(0, c.GetIssuedUnixNanos())}
}
