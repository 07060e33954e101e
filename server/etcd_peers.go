package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"time"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// secretKeyTimeout bounds the question for a new member's key.
const secretKeyTimeout = 2 * time.Second

// clusterSecret is how members without peer certificates get their secret; see package certs. Its methods do nothing
// if it is nil.
//
// Invariant: a store gets its identity only after the file has the secret of that cluster.
type clusterSecret struct {
	path      string
	source    *certs.Source
	recipient *certs.SecretRecipient
}

// trustPeers is the rest of openSecurity for Config.Peers.
func (s *security) trustPeers(cfg certs.PeerConfig) (err error) {
	if _, err := os.Stat(cfg.SecretFile); cfg.SecretFile != "" && errors.Is(err, fs.ErrNotExist) {
		secret, err := certs.NewSecret()
		if err == nil {
			err = datadir.WriteFile(cfg.SecretFile, secret)
		}
		if err != nil {
			return err
		}
	}
	if s.source, err = certs.OpenPeer(cfg, s.log); err != nil || cfg.SecretFile == "" {
		return err
	}
	s.secret = &clusterSecret{path: cfg.SecretFile, source: s.source}
	s.secret.recipient, err = certs.NewSecretRecipient()
	return err
}

// recognizing returns a connection for raft messages that tells authn.Members when the transport has accepted it.
func (s *security) recognizing(conn net.Conn) net.Conn {
	if s.members == nil {
		return conn
	}
	return memberConn{conn.(*tls.Conn), s.members}
}

type memberConn struct {
	*tls.Conn
	members *authn.Members
}

// Accepted is called by the transport.
func (c memberConn) Accepted(p transport.Peer) {
	certificate, _ := certs.CallerFromTLS(new(c.ConnectionState())) // the gate has asked for one
	c.members.Connected(p.Node, p.Address, certificate)
}

// newPeerClient returns the client for calls between nodes.
func (s *security) newPeerClient(options ...grpc.DialOption) *peerClient {
	p := newPeerClient(s.credentials(), options...)
	if s.secret != nil {
		p.secret, p.introducer = s.secret, newPeerClient(s.source.StrangerCredentials(), options...)
	}
	return p
}

func (c *clusterSecret) publicKey() []byte {
	if c == nil {
		return nil
	}
	return c.recipient.PublicKey()
}

// sealFor seals the secret for the process that listens at the address of a member that was just admitted. The caller
// of Join may be anybody.
func (c *clusterSecret) sealFor(ctx context.Context, peers *peerClient, q *pb.JoinRequest) ([]byte, error) {
	if c == nil {
		return nil, nil
	}
	info, err := await.Result(ctx, func(done func(*pb.InfoResponse, error)) {
		peers.info(q.Address, &pb.InfoRequest{}, secretKeyTimeout, done)
	})
	if err != nil || info.GetUninitialized().GetToken() != q.Token {
		return nil, &shard.NotReadyError{Reason: "the new member at " + q.Address + " has stopped answering"}
	}
	return c.source.SealSecret(info.Uninitialized.SecretKey)
}

// adopt replaces the process's own secret by that of its cluster.
func (c *clusterSecret) adopt(sealed []byte) error {
	if c == nil {
		return nil
	}
	secret, err := c.recipient.Open(sealed)
	if err != nil {
		return fmt.Errorf("the answer lacks the cluster's secret: %w", err)
	}
	defer c.source.Reload()
	return datadir.WriteFile(c.path, secret)
}
