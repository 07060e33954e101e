package node

import (
	"errors"
	"fmt"
	"log/slog"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// ErrOutdatedStore means that the cluster has seen a later state of the node's store. The store is a copy, or a
// snapshot of a disk, or the disk has lost what it had synced. It has forgotten votes and acknowledgements, so it must
// not count towards a majority again.
var ErrOutdatedStore = errors.New("the store is a copy, or went back in time")

// Condemn ends the node by stop, because evidence shows that its store is outdated. Every later start is refused
// with the same words. Condemn blocks on the disk.
func Condemn(e *storage.Engine, self shard.NodeID, evidence error, stop func(error), log *slog.Logger) {
	err := fmt.Errorf("%w: %w. To rejoin, empty the store and start the node with --join: it gets a new ID. Then, unless node %d runs elsewhere, "+
		"run `kiloraft node decommission %[3]d`. If the cluster has no better store, see `kiloraft debug accept-loss --help`. "+
		"A member of `kiloraft etcd` rejoins by itself, if a majority serves without it", ErrOutdatedStore, evidence, self)
	takeOutOfService(e, err, stop, log)
}

func takeOutOfService(e *storage.Engine, err error, stop func(error), log *slog.Logger) {
	stop(err)
	if err := e.Condemn(err.Error()); err != nil {
		log.Error("failed to mark the store as out of service; do not restart the node with this store", "err", err)
	}
}

func (n *Node) condemn(evidence error) {
	Condemn(n.cfg.Engine, n.cfg.Identity.Node, evidence, n.cfg.Stop, n.log)
}

// forgotten is the host's Config.OnForgotten.
func (n *Node) forgotten(evidence *raftgroup.ForgottenError) {
	n.queue.Submit(func() { n.condemn(evidence) })
}

// saveMarks saves what this node has seen of the others' stores.
func (n *Node) saveMarks() {
	if err := n.cfg.Witness.Save(); err != nil {
		n.log.Error("failed to save the markers that detect outdated peer stores", "err", err)
	}
}

// refusedStores returns the processes that this node has refused because of their stores.
func (n *Node) refusedStores() (refused []*pb.RefusedStore) {
	for _, r := range n.cfg.Witness.Refusals() {
		refused = append(refused, &pb.RefusedStore{Node: uint64(r.Node), Address: r.Address, Reason: r.Reason.String(), AgeSeconds: uint64((n.cfg.Env.Now() - r.At).Seconds())})
	}
	return refused
}
