package format1

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// KeptDir is the subfolder of a converted store that holds the old one.
const KeptDir = "format1"

// stagingDir is the subfolder in which the new store is written.
const stagingDir = "converting"

// ErrNoSpace refuses a conversion for which the disk has too little free space. Free some and try again.
var ErrNoSpace = errors.New("the disk has too little free space")

// Config configures a conversion.
type Config struct {
	Dir    string       // of the store
	FS     vfs.FS       // default: the operating system's
	Logger *slog.Logger // optional; gets the progress

	// Tests set these.
	tableBytes       uint64
	progressInterval time.Duration
}

// conversion is one call of Convert.
type conversion struct {
	Config
	staging, kept string
}

func newConversion(cfg Config) *conversion {
	if cfg.FS == nil {
		cfg.FS = vfs.Default
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.tableBytes == 0 {
		cfg.tableBytes = tableBytesDefault
	}
	if cfg.progressInterval == 0 {
		cfg.progressInterval = progressIntervalDefault
	}
	return &conversion{Config: cfg, staging: cfg.FS.PathJoin(cfg.Dir, stagingDir), kept: cfg.FS.PathJoin(cfg.Dir, KeptDir)}
}

// Pending reports whether Convert has work to do: the store has format 1, or its conversion was interrupted.
func Pending(cfg Config) bool { return newConversion(cfg).readStage() != stageOther }

// Convert converts the store in cfg.Dir if it has format 1, and completes a conversion that was
// interrupted. It leaves any other folder to storage.Open, and returns nil.
//
// An error says what has become of the store. It wraps ErrNoSpace, ctx's error, or storage.ErrLocked,
// storage.ErrDamaged or storage.ErrUnusable.
func Convert(ctx context.Context, cfg Config) error {
	c := newConversion(cfg)
	if c.readStage() == stageOther {
		return nil
	}
	lock, err := storage.Lock(c.FS, c.Dir)
	if err != nil {
		return fmt.Errorf("it has format 1 and is not converted: %w; stop all nodes of the cluster first", err)
	}
	defer lock.Close()

	began := time.Now()
	stage := c.readStage() // another process may have converted it meanwhile
	switch stage {
	case stageOther:
		return nil
	case stageOld, stageOldEmpty:
		if err = c.prepare(ctx, lock, stage == stageOldEmpty); err == nil {
			err = c.writeStage(c.Dir, stageMovingOut)
		}
		if err != nil {
			return c.abandon(err)
		}
		stage = stageMovingOut
	default:
		c.Logger.Info("completing the conversion of the store from format 1", "store", c.Dir)
	}
	if err := c.swap(stage); err != nil {
		return unfinished(err)
	}
	c.Logger.Info("converted the store", "store", c.Dir, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// abandon removes what a failed step 1 has written, and explains its error.
func (c *conversion) abandon(err error) error {
	if stage := c.readStage(); stage != stageOld && stage != stageOldEmpty {
		return unfinished(err) // the new format file is in place, and only its sync has failed
	}
	// The next attempt removes what cannot be removed now.
	_ = c.FS.RemoveAll(c.staging)
	_ = c.FS.Remove(c.FS.PathJoin(c.Dir, formatFileTemp))
	err, next := classify(err), "correct that and start the node again"
	switch {
	case errors.Is(err, ErrNoSpace):
		next = "free some space or move the store to a larger disk, and start the node again"
	case errors.Is(err, storage.ErrDamaged):
		next = "restore it from a copy, or replace the node by a new one with an empty store"
	case interrupted(err):
		next = "start the node again to convert it"
	}
	return fmt.Errorf("it was not converted from format 1, and is unchanged: %w; %s", err, next)
}

// unfinished explains an error after the point of no return.
func unfinished(err error) error {
	return fmt.Errorf("its conversion from format 1 has stopped while files were moved: %w; correct that, remove nothing, and start the node again to complete it", classify(err))
}

// classify makes err wrap one of the errors that Convert names.
func classify(err error) error {
	switch {
	case errors.Is(err, ErrNoSpace), errors.Is(err, storage.ErrDamaged), interrupted(err):
		return err
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	case errors.Is(err, shard.ErrMalformed), pebble.IsCorruptionError(err):
		return fmt.Errorf("%w: %w", storage.ErrDamaged, err)
	}
	return fmt.Errorf("%w: %w", storage.ErrUnusable, err)
}

func interrupted(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %s", shard.ErrMalformed, fmt.Sprintf(format, args...))
}
