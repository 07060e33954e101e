package connection

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/shard"
)

// WithNode calls use with a connection to one node of the cluster, for calls that no other node can answer.
//
// The endpoints may be all that this machine reaches, so one of them relays the connection. For a few small
// calls that costs less than finding out whether the node's own address works. The address is dialled if no
// endpoint relays.
func (c *Conn) WithNode(ctx context.Context, node *kiloraftpb.NodeInfo, use func(*Conn) error) error {
	if node.GetAddress() == "" {
		return errors.New("its address is not known")
	}
	info, err := CallCluster(ctx, c, kiloraftpb.ClusterClient.Info, &kiloraftpb.InfoRequest{})
	if err != nil {
		return err
	}
	want := api.RelayTarget{Node: shard.NodeID(node.GetId())}
	if want.Cluster, err = api.ToClusterID(info.GetClusterId()); err != nil {
		return err
	}
	conn, relayErr := c.dialRelayed(ctx, node.GetAddress(), want)
	if relayErr != nil {
		if conn, err = dialNode(ctx, c.at(node.GetAddress()), want); err != nil {
			return fmt.Errorf("%w; and through the endpoints: %v", err, relayErr)
		}
	}
	defer conn.Close()
	return use(conn)
}

// dialRelayed returns a connection to a node through whichever endpoint answers. It ends with ctx.
func (c *Conn) dialRelayed(ctx context.Context, address string, want api.RelayTarget) (*Conn, error) {
	opening, cancel := AttemptContext(ctx, 2) // the rest is for the node's own address
	defer cancel()
	tunnel, err := CallAnyEndpoint(opening, c, func(attempt context.Context, endpoint *grpc.ClientConn) (*dialer.Tunnel, error) {
		life, end := context.WithCancel(ctx) // the tunnel outlives the attempt that has opened it
		defer context.AfterFunc(attempt, end)()
		return dialer.OpenTunnel(life, endpoint, want, dialer.TunnelEvents{})
	})
	if err != nil {
		return nil, err
	}
	conn, err := dialNode(opening, c.at(address), want, tunnel.DialOption())
	if err != nil {
		_ = tunnel.Close()
	}
	return conn, err
}

// dialNode returns a connection to the one endpoint of t, if the wanted node is there. On this machine the
// address may belong to a node of another cluster.
func dialNode(ctx context.Context, t Target, want api.RelayTarget, options ...grpc.DialOption) (*Conn, error) {
	address := t.Endpoints[0]
	if err := t.CheckPlaintext(address); err != nil {
		return nil, err
	}
	c, err := Dial(t, options...)
	if err != nil {
		return nil, err
	}
	info, err := CallCluster(ctx, c, kiloraftpb.ClusterClient.Info, &kiloraftpb.InfoRequest{})
	switch {
	case err != nil:
	case string(info.GetClusterId()) != string(want.Cluster[:]):
		err = fmt.Errorf("its address %s is used by a node of another cluster", address)
	case info.GetNodeId() != uint64(want.Node):
		err = fmt.Errorf("its address %s is used by node %d", address, info.GetNodeId())
	default:
		return c, nil
	}
	c.Close()
	return nil, err
}
