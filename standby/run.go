package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

const (
	retryInterval = 500 * time.Millisecond
	// quietTime is how long another process must leave the record alone before this one takes over.
	quietTime = 5 * time.Second
)

// ErrPromoted: the cluster was a standby, and serves now.
var ErrPromoted = errors.New("the standby has been promoted, and serves")

var (
	errPromoting = errors.New("a promotion is in progress; if `kiloraft standby promote` has exited, " +
		"run it again to resume, or pass --cancel")
	errFenceLeft = errors.New("the source is still fenced by a promotion; run `kiloraft standby promote --cancel`")
	errHandsOver = errors.New("--endpoints points to the source of a promotion; set it to the standby. " +
		"If the standby is lost, return this cluster to service with `kiloraft standby promote --accept-loss`")
)

// readStandby returns the settled record of a standby.
func readStandby(ctx context.Context, c *Cluster) (*pb.Status, error) {
	return c.asStandby(c.settled(ctx))
}

func (c *Cluster) asStandby(s *pb.Status, err error) (*pb.Status, error) {
	switch {
	case err != nil || standbykeeper.Mode(s.Record).Replays():
		return s, err
	case s.Record.State == pb.State_FENCED:
		return s, errHandsOver
	case s.Record.Source.GetName() != "":
		return s, ErrPromoted
	}
	return s, &shard.InvalidError{Field: c.name,
		Reason: "is not a standby; set --endpoints to a cluster created with `kiloraft init --standby`"}
}

// readWhole is readStandby for a standby that has finished its copy.
func readWhole(ctx context.Context, c *Cluster) (*pb.Status, error) {
	s, err := readStandby(ctx, c)
	if err == nil && standbykeeper.Mode(s.Record) == role.Copying {
		err = errors.New("the standby has not completed its initial copy; let `kiloraft standby run` finish it")
	}
	return s, err
}

// connect returns the source, if it is the standby's.
func connect(ctx context.Context, cfg Config, status *pb.Status) (Source, error) {
	source, err := cfg.Connect(ctx)
	if err != nil {
		return nil, err
	}
	id, err := source.id(ctx)
	if err = cmp.Or(err, checkID(status, id)); err != nil {
		source.Close()
		return nil, fmt.Errorf("--from: %w", err)
	}
	return source, nil
}

func isFinal(err error) bool {
	return errors.Is(err, etcdimport.ErrUnsupported) || retry.IsFinal(err)
}

// Run follows the source until ctx ends, or returns nil after a promotion. Once it has begun, it outlasts any outage.
func Run(ctx context.Context, cfg Config) error {
	status, err := readStandby(ctx, cfg.Standby)
	if err != nil {
		return err
	}
	source, err := connect(ctx, cfg, status)
	if err != nil {
		return err
	}
	h := newHistory(cfg, source)
	defer func() { h.source.Close() }()
	if _, err := checkSource(ctx, cfg.Standby, source, status); err != nil && !isRefusal(err) { // recorded below
		return err
	}
	if _, err := source.access(ctx, accessAgeMax); err != nil {
		return err
	}
	if err := checkPins(ctx, cfg, source, status); err != nil {
		return err
	}
	for ; ; _ = retry.Sleep(ctx, retryInterval) {
		switch err := runSession(ctx, h); {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, ErrPromoted):
			return nil
		case isRefusal(err):
			return errors.Join(err, recordRefusal(ctx, cfg.Standby, err))
		case isFinal(err):
			return err
		case errors.Is(err, shard.ErrConflict):
			cfg.Log.Info("another process is replicating to the standby; waiting to take over")
			awaitQuiet(ctx, cfg.Standby)
		default:
			cfg.Log.Warn("cannot replicate from the source; retrying", "error", err)
		}
	}
}

// recordRefusal shows a refusal in the standby's status. It also tells the next process: by then the source may have
// overwritten and compacted what has given it away.
func recordRefusal(ctx context.Context, standby *Cluster, refusal error) error {
	status, err := standby.Status(ctx)
	if err != nil || status.Record.Attempt != 0 {
		return err
	}
	_, err = standby.service.Advance(ctx, &pb.AdvanceRequest{Id: rand.Uint64(), Sequence: status.Record.Sequence,
		Stopped: strings.ToValidUTF8(refusal.Error(), "?")})
	return err
}

func runSession(ctx context.Context, h *history) error {
	status, err := readStandby(ctx, h.cfg.Standby)
	if err != nil {
		return err
	}
	if status.Record.Attempt != 0 {
		return cmp.Or(guardDrained(ctx, h.cfg.Standby, h.source, status), errPromoting)
	}
	s, err := newSession(ctx, h, status)
	if err != nil {
		return h.reconnect(ctx, status, err)
	}
	if s.isCopying() { // no key is readable before the users protect it
		if err := s.syncAccess(ctx, accessAgeMax); err != nil {
			return err
		}
	}
	return s.follow(ctx, func() bool { return false })
}

// guardDrained notices an etcd that was disarmed after the promotion's command has died. --source-stopped would lose
// its writes.
func guardDrained(ctx context.Context, standby *Cluster, source Source, status *pb.Status) error {
	if status.Record.State != pb.State_DRAINED {
		return nil
	}
	short, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	if newest, err := source.revision(short); err != nil || newest <= positionOf(status) { // it may have stopped
		return nil
	}
	q := &pb.SwitchRequest{Step: pb.Step_UNDO_END_DRAIN, Sequence: status.Record.Sequence}
	_, err := standby.step(ctx, q)
	return err
}

// awaitQuiet returns when nobody else follows.
func awaitQuiet(ctx context.Context, c *Cluster) {
	var version uint64
	for changed := time.Now(); time.Since(changed) < quietTime; _ = retry.Sleep(ctx, retryInterval) {
		s, err := c.Status(ctx)
		if err != nil || !standbykeeper.Mode(s.Record).Replays() || s.Record.State == pb.State_DRAINED {
			return
		}
		if s.Record.Version != version {
			version, changed = s.Record.Version, time.Now()
		}
	}
}
