package server

import (
	"context"
	"math"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// expiryInterval is the time between two looks at the certificates of a node that has no handshakes.
	expiryInterval = time.Minute
	// connectAheadInterval is the time between two runs of connectBeforeExpiry.
	connectAheadInterval = 5 * time.Second
	// expiringClientsMax bounds the certificates of one port's clients in a node's report.
	expiringClientsMax = 20
)

// portCertificates are the certificates of one port.
type portCertificates struct {
	*certs.Source
	etcdPort bool
}

func (s *server) certificates() (all []portCertificates) {
	if source := s.security.source; source != nil {
		all = append(all, portCertificates{source, false})
	}
	if s.etcdPort != nil && s.etcdPort.certs != nil {
		all = append(all, portCertificates{s.etcdPort.certs.Source(), true})
	}
	return all
}

// certificateGauges returns the metrics of the certificates.
func (s *server) certificateGauges() (gauges []node.Gauge) {
	warningAt, criticalAt := int64(math.MaxInt64), int64(math.MaxInt64)
	for _, port := range s.certificates() {
		name, subject := "certificate_expiry_seconds", "the node's certificate"
		if port.etcdPort {
			name, subject = "etcd_certificate_expiry_seconds", "the certificate of the etcd client port"
		}
		gauges = append(gauges, node.Gauge{Name: name, Value: float64(port.Expires().Unix()),
			Help: "Unix time at which " + subject + " expires, or a CA that it depends on if that is earlier."})
		for _, e := range port.Expiries() {
			warningAt, criticalAt = min(warningAt, e.WarningAt.Unix()), min(criticalAt, e.CriticalAt.Unix())
		}
	}
	if len(gauges) == 0 {
		return nil
	}
	return append(gauges,
		node.Gauge{Name: "certificate_warning_seconds", Value: float64(warningAt),
			Help: "Unix time from which one of the node's certificates or CAs is within 30 days of its expiry, or in " +
				"the last quarter of a lifetime below 90 days."},
		node.Gauge{Name: "certificate_critical_seconds", Value: float64(criticalAt),
			Help: "Unix time from which one of the node's certificates or CAs is within 3 days of its expiry, or in " +
				"the last tenth of a lifetime below 30 days."})
}

// expiringCertificates is node.Config.ExpiringCertificates.
func (s *server) expiringCertificates() (due []*pb.ExpiringCertificate) {
	now := time.Now()
	for _, port := range s.certificates() {
		for _, e := range port.Expiries() {
			if !now.Before(e.WarningAt) {
				due = append(due, &pb.ExpiringCertificate{Name: shard.FormatUserKey([]byte(e.Name)),
					File:      shard.FormatUserKey([]byte(e.File)),
					Authority: e.IsAuthority, EtcdPort: port.etcdPort, ExpiryUnix: e.At.Unix(),
					Critical: !now.Before(e.CriticalAt)})
			}
		}
	}
	return due
}

// expiringClients is node.Config.ExpiringClients.
func (s *server) expiringClients() (due []*pb.ExpiringClient) {
	for _, port := range s.certificates() {
		clients := port.ExpiringClients()
		for _, c := range clients[:min(len(clients), expiringClientsMax)] {
			due = append(due, &pb.ExpiringClient{Name: shard.FormatUserKey([]byte(c.Name)), Authority: c.IsAuthority,
				ShortLived: c.IsShortLived, ExpiryUnix: c.At.Unix(), Connections: uint32(c.Connections),
				Address: c.Address.String()})
		}
	}
	return due
}

// connectBeforeExpiry keeps the node connected to all others while handshakes between them may soon fail, until ctx
// ends. watchClients create the routers of watches.
//
// etcd's members do all their work over connections that they open at their start. A node has several connections to
// each peer, and opens most of them at their first use. After an expiry, it could therefore serve neither its first
// watch nor the requests for a new leader.
func (s *server) connectBeforeExpiry(ctx context.Context, watchClients ...func() *client.Client) error {
	for source := s.security.source; source != nil; {
		if source.HandshakesMayFailSoon() {
			for _, create := range watchClients {
				create()
			}
			s.node.ConnectRouters()
			s.callAllNodes()
		}
		if retry.Sleep(ctx, env.UntilNext(s.env, connectAheadInterval)) != nil {
			break
		}
	}
	return nil
}

// callAllNodes opens the connections for calls between nodes, including the one by which the node calls itself. The
// calls also keep gRPC from closing them as idle.
func (s *server) callAllNodes() {
	for _, address := range s.node.Addresses() {
		s.peers.info(address, &pb.InfoRequest{}, connectAheadInterval, func(*pb.InfoResponse, error) {})
	}
}

// logExpiries warns of expiring certificates until ctx ends.
func (s *server) logExpiries(ctx context.Context) error {
	for {
		select {
		case <-time.After(env.UntilNext(s.env, expiryInterval)):
			for _, port := range s.certificates() {
				port.LogExpiry()
			}
		case <-ctx.Done():
			return nil
		}
	}
}
