package server

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/network/dnscache"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// peerClient implements node.Peers and join.Introducer over gRPC. Each call runs on a goroutine of
// its own. The node bounds how many calls it makes at the same time. There is one connection per
// address.
type peerClient struct {
	ctx     context.Context // ends with close
	end     context.CancelFunc
	creds   credentials.TransportCredentials
	options []grpc.DialOption

	// introducer makes the calls that a node without the cluster's secret can make or answer. Without a secret it is
	// the client itself.
	introducer *peerClient
	secret     *clusterSecret // may be nil

	mu    sync.Mutex
	conns map[string]*peerConn
}

// peerConn is a connection that knows why it was denied.
type peerConn struct {
	*grpc.ClientConn
	watched certs.MonitoredCredentials
	usedAt  time.Time // when its last call began; guarded by peerClient.mu
}

// peerConnUnusedMax is how long a connection without calls is kept at least. It is far above the timeout of any call.
const peerConnUnusedMax = time.Hour

func newPeerClient(creds credentials.TransportCredentials, options ...grpc.DialOption) *peerClient {
	p := &peerClient{creds: creds, options: slices.Clip(append(dialer.Options(), options...)), conns: make(map[string]*peerConn)}
	p.ctx, p.end = context.WithCancel(context.Background())
	p.introducer = p
	return p
}

// close ends all calls. Later ones fail.
func (p *peerClient) close() {
	if p.introducer != p {
		p.introducer.close()
	}
	p.end()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		_ = c.Close()
	}
	clear(p.conns)
}

func (p *peerClient) conn(address string) (*peerConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.ctx.Err(); err != nil {
		return nil, err
	}
	if c := p.conns[address]; c != nil {
		c.usedAt = time.Now()
		return c, nil
	}
	p.closeUnused()
	watched := certs.Monitor(p.creds)
	c, err := grpc.NewClient("passthrough:///"+address, append(p.options, grpc.WithTransportCredentials(watched))...)
	if err != nil {
		return nil, err
	}
	p.conns[address] = &peerConn{c, watched, time.Now()}
	return p.conns[address], nil
}

// closeUnused closes the connections to addresses that nodes have left. Even an idle one has goroutines. mu is held.
func (p *peerClient) closeUnused() {
	for address, c := range p.conns {
		if time.Since(c.usedAt) > peerConnUnusedMax {
			go c.Close() // it may wait for the network
			delete(p.conns, address)
		}
	}
}

// ask runs call with a connection to the node at address.
func ask[T any](p *peerClient, address string, timeout time.Duration, call func(context.Context, grpc.ClientConnInterface) (T, error), done func(T, error)) {
	go func() {
		var answer T
		conn, err := p.conn(address)
		if err == nil {
			ctx, cancel := context.WithTimeout(p.ctx, timeout)
			defer cancel()
			answer, err = call(ctx, conn)
			err = conn.watched.Reason(api.Error(err))
		}
		done(answer, err)
	}()
}

func (p *peerClient) Introduce(address string, timeout time.Duration, done func(join.Introduction, error)) {
	ask(p.introducer, address, timeout, func(ctx context.Context, c grpc.ClientConnInterface) (join.Introduction, error) {
		r, err := pb.NewClusterClient(c).Info(ctx, &pb.InfoRequest{})
		if err != nil {
			return join.Introduction{}, err
		}
		return toIntroduction(r)
	}, done)
}

// CallMember implements node.MemberCaller. Each call has a new connection: a kept one may spend all the seconds in
// which the member listens on one attempt to connect, and on the pause after it.
func (p *peerClient) CallMember(address string, call join.MemberCall, timeout time.Duration, done func()) {
	m := &pb.MemberCall{ClusterId: call.Cluster[:], Address: call.Address, Majority: call.Majority,
		CalleeAddress: call.Callee.Address, CalleeName: call.Callee.Name, CalleeTokenDigest: call.Callee.TokenDigest}
	q := &pb.InfoRequest{CheckedMemberCall: m}
	go func() {
		if p.confirmName(address, timeout) != nil { // in another namespace, the address's new owner may have that name
			done()
			return
		}
		caller := newPeerClient(p.introducer.creds, p.introducer.options...)
		detach := context.AfterFunc(p.ctx, caller.close)
		caller.info(address, q, timeout, func(*pb.InfoResponse, error) {
			detach()
			caller.close()
			done()
		})
	}()
}

// confirmName precedes a call that cannot verify the cluster of the other side. It adds at most half the timeout.
func (p *peerClient) confirmName(address string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(p.ctx, timeout/2)
	defer cancel()
	return dnscache.Confirm(ctx, address)
}

// peersOfEmptyStore is the join.Introducer of a node that joins whichever cluster answers.
type peersOfEmptyStore struct{ *peerClient }

func (p peersOfEmptyStore) Introduce(address string, timeout time.Duration, done func(join.Introduction, error)) {
	go func() {
		if err := p.confirmName(address, timeout); err != nil {
			done(join.Introduction{}, err)
			return
		}
		p.peerClient.Introduce(address, timeout, done)
	}()
}

func (p *peerClient) info(address string, q *pb.InfoRequest, timeout time.Duration,
	done func(*pb.InfoResponse, error)) {
	call := func(ctx context.Context, c grpc.ClientConnInterface) (*pb.InfoResponse, error) {
		return pb.NewClusterClient(c).Info(ctx, q)
	}
	ask(p.introducer, address, timeout, call, done)
}

// running is transport.Config.Running.
func (p *peerClient) running(address string, cluster shard.ClusterID, id shard.NodeID, timeout time.Duration) (incarnation uint64, answers bool) {
	info, err := await.Result(context.Background(), func(done func(*pb.InfoResponse, error)) {
		ask(p, address, timeout, func(ctx context.Context, c grpc.ClientConnInterface) (*pb.InfoResponse, error) {
			return pb.NewClusterClient(c).Info(ctx, &pb.InfoRequest{})
		}, done)
	})
	return info.GetIncarnation(), err == nil && string(info.GetClusterId()) == string(cluster[:]) && info.GetNodeId() == uint64(id)
}

func (p *peerClient) Join(member, advertise string, token uint64, timeout time.Duration, done func(join.Membership, error)) {
	ask(p.introducer, member, timeout, func(ctx context.Context, c grpc.ClientConnInterface) (join.Membership, error) {
		r, err := pb.NewPeerClient(c).Join(ctx, &pb.JoinRequest{Address: advertise, Token: token})
		if err != nil {
			return join.Membership{}, err
		}
		m := join.Membership{Node: shard.NodeID(r.NodeId), Nodes: toNodeAddresses(r.Nodes),
			Minimum: api.ToClusterVersion(r.MinimumClusterVersion), Founding: r.Founding}
		m.Active = min(api.ToClusterVersion(r.ActiveClusterVersion), m.Minimum)
		if m.Cluster, err = api.ToClusterID(r.ClusterId); err == nil && m.Node == 0 {
			err = &shard.InvalidError{Field: "answer", Reason: "has no node ID"}
		}
		if err == nil {
			err = p.secret.adopt(r.SealedSecret)
		}
		return m, err
	}, done)
}

func (p *peerClient) Report(address string, q node.ReportQuery, timeout time.Duration, done func(*pb.NodeReportResponse, error)) {
	ask(p, address, timeout, func(ctx context.Context, c grpc.ClientConnInterface) (*pb.NodeReportResponse, error) {
		request := &pb.NodeReportRequest{Replicas: q.Replicas, Placement: q.Placement, ExplainShard: uint64(q.ExplainShard), ExplainNode: uint64(q.ExplainNode), Leading: q.LeadingOnly, Count: q.Count, StoppingNode: uint64(q.Stopping), Key: q.Key,
			OperatorActed: q.OperatorActed, Revisions: q.Revisions, Quotas: q.Quotas, Differences: q.Differences,
			Filter: q.Filter, SnapshotLimits: q.SnapshotLimits, Certificates: q.Certificates}
		for _, id := range q.Shards {
			request.Shards = append(request.Shards, uint64(id))
		}
		return pb.NewPeerClient(c).NodeReport(ctx, request)
	}, done)
}

func (p *peerClient) ChangeMembership(address string, m shard.MembershipChange, timeout time.Duration, done func(shard.Descriptor, error)) {
	ask(p, address, timeout, func(ctx context.Context, c grpc.ClientConnInterface) (*pb.ChangeMembershipResponse, error) {
		return pb.NewPeerClient(c).ChangeMembership(ctx, &pb.ChangeMembershipRequest{Shard: uint64(m.Shard), Change: shard.AppendMembershipChange(nil, &m)})
	}, func(r *pb.ChangeMembershipResponse, err error) {
		if err != nil {
			done(shard.Descriptor{}, err)
			return
		}
		done(api.ToDescriptor(r.Descriptor_))
	})
}

func (p *peerClient) SplitShard(address string, q shard.SplitRequest, timeout time.Duration, done func(after []shard.Descriptor, err error)) {
	ask(p, address, timeout, func(ctx context.Context, c grpc.ClientConnInterface) (*pb.PeerSplitShardResponse, error) {
		return pb.NewPeerClient(c).SplitShard(ctx, &pb.PeerSplitShardRequest{Shard: uint64(q.Shard), Keys: q.Keys, Child: uint64(q.Child), Mergeable: q.Mergeable,
			Epoch: &pb.Epoch{Version: q.Epoch.Version, ConfVersion: q.Epoch.ConfVersion}})
	}, func(r *pb.PeerSplitShardResponse, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		after := make([]shard.Descriptor, 1+len(r.Children))
		for i, d := range append([]*pb.Descriptor{r.Parent}, r.Children...) {
			if after[i], err = api.ToDescriptor(d); err != nil {
				done(nil, err)
				return
			}
		}
		done(after, nil)
	})
}

func (p *peerClient) TransferLeadership(address string, id shard.ID, target shard.ReplicaID, timeout time.Duration, done func(error)) {
	ask(p, address, timeout, func(ctx context.Context, c grpc.ClientConnInterface) (*pb.TransferShardResponse, error) {
		return pb.NewPeerClient(c).TransferShard(ctx, &pb.TransferShardRequest{Shard: uint64(id), TargetReplica: uint64(target)})
	}, func(_ *pb.TransferShardResponse, err error) { done(err) })
}

func (p *peerClient) RefreshPolicy(address string, cluster shard.ClusterID, id shard.NodeID, timeout time.Duration, done func(error)) {
	ask(p, address, timeout, func(ctx context.Context, c grpc.ClientConnInterface) (*pb.RefreshPolicyResponse, error) {
		return pb.NewPeerClient(c).RefreshPolicy(ctx, &pb.RefreshPolicyRequest{ClusterId: cluster[:], NodeId: uint64(id)})
	}, func(_ *pb.RefreshPolicyResponse, err error) { done(err) })
}

// RefreshLimits implements admin.Peers.
func (p *peerClient) RefreshLimits(address string, timeout time.Duration, done func(error)) {
	ask(p, address, timeout, func(ctx context.Context, c grpc.ClientConnInterface) (*pb.RefreshLimitsResponse, error) {
		return pb.NewPeerClient(c).RefreshLimits(ctx, &pb.RefreshLimitsRequest{})
	}, func(_ *pb.RefreshLimitsResponse, err error) { done(err) })
}
