package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/server/force"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
)

const (
	// forcePatience is how long a member of a cluster that was forced before waits for a majority. The flag may have
	// been left in a file that all members share, and have come into effect with a restart of all.
	forcePatience = 10 * time.Second
	forcePoll     = 200 * time.Millisecond
)

var errMajorityRuns = errors.New("the cluster still has quorum, so a new one would cause a split brain; stop the " +
	"other members first, or remove the flag and run `etcdctl member remove`")

// forcedStart decides on --force-new-cluster, between the opening of the store and its next incarnation.
type forcedStart struct {
	*server
	note force.Note
}

func obeyForceFlag(ctx context.Context, s *server) error {
	f := forcedStart{s, force.NoteOf(s.cfg.Store)}
	switch {
	case s.cfg.Member == nil:
		return nil
	case !s.cfg.Member.Alone:
		return f.note.Remove()
	}
	if err := f.run(ctx); err != nil {
		return fmt.Errorf("--force-new-cluster: %w", err)
	}
	return f.note.Write()
}

func (f forcedStart) run(ctx context.Context) error {
	survivor, err := force.Inspect(f.engine, f.env, f.cfg.Member)
	if err != nil || survivor.IsAlone() {
		return err
	}
	defer f.answerWithoutNode(survivor.Identity, "its decision on --force-new-cluster")()
	if meant, err := f.isMeant(ctx, survivor); err != nil || !meant {
		return err
	}
	if err := survivor.Refusal(); err != nil {
		return err
	}
	if warning := survivor.Warning(); warning != "" {
		f.log.Warn("--force-new-cluster: " + warning + ". Check the keys that were written last")
	}
	for _, step := range append([]func() error{f.note.Remove}, survivor.Steps(f.advertise)...) {
		if err := step(); err != nil {
			return err
		}
	}
	f.log.Warn("--force-new-cluster is making this the only member of a new cluster; writes that never reached it "+
		"will be lost. Empty the other members' data directories before they rejoin", "left", survivor.Identity.Cluster)
	_, err = await.Result(ctx, func(done func(struct{}, error)) {
		if err := f.engine.CommitSync(f.engine.NewBatch(), 0, func() { done(struct{}{}, nil) }); err != nil {
			done(struct{}{}, err)
		}
	})
	return err
}

// isMeant reports whether an operator wants a new cluster now.
func (f forcedStart) isMeant(ctx context.Context, s *force.Survivor) (bool, error) {
	switch {
	case len(f.findRunning(s, s.Identity.Node)) > 0: // the directory is a copy
		return true, nil
	case f.note.Exists():
		f.log.Warn(f.note.Advice())
		go f.repeatAdvice(ctx)
		return false, nil
	case s.HasMoved(f.advertise):
		return true, nil
	}
	nodes, wasForced := slices.Collect(maps.Keys(s.Addresses)), clusterid.IsFork(s.Identity.Cluster)
	for end := time.Now().Add(forcePatience); ; time.Sleep(forcePoll) {
		switch majority, err := s.HasMajority(f.findRunning(s, nodes...)); {
		case err != nil || ctx.Err() != nil:
			return false, errors.Join(err, ctx.Err())
		case majority && wasForced:
			f.log.Warn("ignoring --force-new-cluster because the cluster has quorum; remove the flag")
			return false, nil
		case majority:
			return false, errMajorityRuns
		case !wasForced || len(nodes) <= 1 || time.Now().After(end):
			return true, nil
		}
	}
}

// findRunning returns those of the nodes for which another process answers.
func (f forcedStart) findRunning(s *force.Survivor, nodes ...shard.NodeID) (running []shard.NodeID) {
	answers := make(chan shard.NodeID, len(nodes))
	for _, id := range nodes {
		f.peers.Introduce(s.Addresses[id].Address, clusterCheckTimeout, func(said join.Introduction, _ error) {
			isSelf := id == s.Identity.Node && isUndecided(said)
			if said.Cluster != s.Identity.Cluster || said.Node != id || isSelf {
				said.Node = 0
			}
			answers <- said.Node
		})
	}
	for range nodes {
		if id := <-answers; id != 0 {
			running = append(running, id)
		}
	}
	return running
}

// repeatAdvice ends when the node has found a majority.
func (f forcedStart) repeatAdvice(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(forcePatience):
		}
		if n := f.health.node.Load(); n != nil && !n.CutOff() {
			return
		}
		f.log.Error("cannot reach a quorum. " + f.note.Advice())
	}
}
