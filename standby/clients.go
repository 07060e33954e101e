package standby

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// This file finds out whether the standby will admit the source's clients.

var errNotReached = errors.New("the node is unreachable")

func hasClientPort(n *kiloraftpb.NodeInfo) bool { return len(n.EtcdUrls) > 0 }

// checkClients can only warn, because the credentials for a Kiloraft are not those of its clients.
func (c *Cluster) checkClients(ctx context.Context, standby []*kiloraftpb.NodeInfo, say func(string)) error {
	list, err := c.nodes.ListNodes(ctx, &kiloraftpb.ListNodesRequest{})
	if slices.ContainsFunc(list.GetNodes(), hasClientPort) && !slices.ContainsFunc(standby, hasClientPort) {
		say("warning: the source has an etcd client port, but the standby does not; see --listen-client-urls")
	}
	return err
}

// checkClients calls the standby's nodes as this command calls etcd. If some have a port for etcd's clients, the others
// are not meant for them.
func (e *etcd) checkClients(ctx context.Context, standby []*kiloraftpb.NodeInfo, say func(string)) error {
	anyHasPort := slices.ContainsFunc(standby, hasClientPort)
	for _, n := range standby {
		if !n.Live || hasClientPort(n) != anyHasPort {
			continue
		}
		switch err := e.callNode(ctx, n); {
		case errors.Is(err, errNotReached):
			say(fmt.Sprintf("warning: node %d of the standby is unreachable; check manually that it accepts "+
				"etcd clients", n.Id))
		case err != nil:
			return fmt.Errorf("node %d of the standby would reject etcd clients: %w; start the nodes with etcd's "+
				"--listen-client-urls and TLS flags, and add --allow-anonymous if etcd accepts any client. "+
				"If clients will not use the --from-* credentials, pass --skip-client-check", n.Id, err)
		}
	}
	return nil
}

// callNode returns nil if one URL of the node admits the caller.
func (e *etcd) callNode(ctx context.Context, n *kiloraftpb.NodeInfo) error {
	urls, own, refusal := n.EtcdUrls, parseEndpoint(n.Address), errNotReached
	if len(urls) == 0 {
		urls = []string{n.Address}
	}
	for _, url := range urls {
		target := parseEndpoint(url).on(own)
		if target.isSocket() || (target.isLocal() && !own.isLocal()) {
			continue
		}
		switch err := e.callAsClient(ctx, target); {
		case err == nil:
			return nil
		case !errors.Is(err, errNotReached):
			refusal = fmt.Errorf("%s: %s", target, grpcstatus.Convert(err).Message())
		}
	}
	return refusal
}

// callAsClient sends no password, because it does not verify the server's name. The standby has etcd's users.
func (e *etcd) callAsClient(ctx context.Context, target endpoint) error {
	if err := target.probe(ctx); err != nil {
		return errNotReached
	}
	creds := insecure.NewCredentials()
	if parseEndpoint(e.cfg.Endpoints[0]).usesTLS(e.cfg) {
		creds = credentials.NewTLS(forAnyName(e.cfg.TLS))
	}
	conn, err := grpc.NewClient("passthrough:///"+target.address, grpc.WithTransportCredentials(creds), grpc.WithNoProxy())
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, e.cfg.Timeout)
	defer cancel()
	_, err = kiloraftpb.NewClusterClient(conn).Info(ctx, &kiloraftpb.InfoRequest{})
	if grpcstatus.Code(err) == codes.Unimplemented { // the node advertises an address that still leads to etcd
		return errNotReached
	}
	_, err = etcdpb.NewKVClient(conn).Range(ctx, &etcdpb.RangeRequest{Key: lowestKey, CountOnly: true, Serializable: true})
	if !errors.Is(err, rpctypes.ErrGRPCNotSupportedForLearner) { // a standby's answer to a caller whom it does not know
		return err
	}
	if e.cfg.User != "" {
		_, err = etcdpb.NewAuthClient(conn).Authenticate(ctx, &etcdpb.AuthenticateRequest{})
		if errors.Is(err, rpctypes.ErrGRPCAuthFailed) { // so the right password would do
			return nil
		}
	}
	return errors.New("it rejects these credentials")
}

// forAnyName returns a configuration that verifies only the server's authority. Clients may know the standby by the
// name of a load balancer, which this command does not know.
func forAnyName(base *tls.Config) *tls.Config {
	c := &tls.Config{}
	if base != nil {
		c = base.Clone()
	}
	c.InsecureSkipVerify = true
	c.VerifyConnection = func(s tls.ConnectionState) error {
		intermediates := x509.NewCertPool()
		for _, certificate := range s.PeerCertificates[1:] {
			intermediates.AddCert(certificate)
		}
		_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: c.RootCAs, Intermediates: intermediates})
		return err
	}
	return c
}
