package connection

import (
	"bytes"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
)

// sparesMax is how many other nodes a call tries after the endpoints. It is small, because they share its time.
const sparesMax = 2

// Follow makes c outlive the nodes at its endpoints. Every command that waits or runs for long calls it, before its
// first call. If no endpoint serves, a call then goes to other nodes of the cluster, and never to another cluster.
//
// Each call brings the list of nodes up to date. A command that pauses for long between calls passes its client, to
// which the nodes announce every change; others pass nil.
func (c *Conn) Follow(announced *client.Client) {
	c.follower = &follower{client: announced, spares: map[string]*endpoint{}}
}

// follower knows the nodes of a cluster. It is safe for concurrent use.
type follower struct {
	client *client.Client // may be nil

	mu       sync.Mutex
	info     *kiloraftpb.InfoResponse // the last that named the cluster; nil: none
	spares   map[string]*endpoint     // by address, of the nodes that are known now
	answered *endpoint                // the last that served a call
	silent   *endpoint                // the last that greeted, and then did not serve
}

// candidates returns where a call goes, in order.
func (f *follower) candidates(c *Conn) []*endpoint {
	var addresses []string
	if f.client != nil {
		addresses = slices.Collect(maps.Values(f.client.Router().NodeAddresses()))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range f.info.GetNodes() {
		addresses = append(addresses, n.Address)
	}
	f.setSparesLocked(c.Target, addresses)
	spares := slices.Collect(maps.Values(f.spares))
	rand.Shuffle(len(spares), func(i, j int) { spares[i], spares[j] = spares[j], spares[i] })
	all := slices.Concat(c.endpoints, spares)
	if i := slices.Index(all, f.answered); i >= 0 {
		all = slices.Insert(slices.Delete(all, i, i+1), 0, f.answered)
	}
	if i := slices.Index(all, f.silent); i >= 0 {
		all = append(slices.Delete(all, i, i+1), f.silent)
	}
	return all[:min(len(all), len(c.endpoints)+sparesMax)]
}

func (f *follower) setSparesLocked(t Target, addresses []string) {
	for address, e := range f.spares {
		if !slices.Contains(addresses, address) {
			_ = e.conn.Close() // its node has left
			delete(f.spares, address)
		}
	}
	for _, address := range addresses {
		if f.spares[address] != nil || slices.Contains(t.Endpoints, address) || t.CheckPlaintext(address) != nil {
			continue
		}
		if e, err := t.dial(address); err == nil {
			f.spares[address] = e
		}
	}
}

// greet learns the nodes from the one at an endpoint, and fails unless that belongs to the cluster.
func (f *follower) greet(ctx context.Context, e *endpoint, candidates int) error {
	ctx, cancel := AttemptContext(ctx, candidates)
	defer cancel()
	info, err := kiloraftpb.NewClusterClient(e.conn).Info(ctx, &kiloraftpb.InfoRequest{})
	f.mu.Lock()
	defer f.mu.Unlock()
	cluster := f.info.GetClusterId()
	if f.client != nil {
		cluster = new(f.client.Cluster())[:]
	}
	switch {
	case cluster == nil && isUnserved(err): // no node was seen yet; the call may be one that waits for it
	case err != nil:
		return err
	case cluster != nil && !bytes.Equal(cluster, info.ClusterId):
		return status.Error(codes.Unavailable, "the node is not part of the cluster that this command first "+
			"connected to")
	case info.Uninitialized == nil:
		f.info = info
	}
	return nil
}

// note records that an endpoint has answered a call, or not.
func (f *follower) note(e *endpoint, answered bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if answered {
		f.answered, f.silent = e, nil
	} else {
		f.silent = e
	}
}

func (f *follower) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.setSparesLocked(Target{}, nil)
}
