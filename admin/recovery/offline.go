package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/encryption"
)

// Offline is the open store of a stopped node. The caller closes it.
type Offline struct {
	dir    string
	env    *prod.Env
	engine *storage.Engine
}

// OpenOffline opens the store of a stopped node. It creates nothing. A folder without a store
// and a store that another process has open are errors. An encrypted store needs its key among keys, and keeps it.
func OpenOffline(dir string, keys ...*encryption.Key) (*Offline, error) {
	return openOffline(storage.Config{Dir: dir, Keys: keys})
}

func openOffline(cfg storage.Config) (*Offline, error) {
	dir := cfg.Dir
	files, err := os.ReadDir(dir)
	if err == nil && len(files) == 0 {
		err = errors.New("the folder is empty")
	}
	if err != nil {
		return nil, fmt.Errorf("store %s: %w", dir, err)
	}
	o := &Offline{dir: dir, env: prod.New()}
	cfg.Env, cfg.Logger = o.env, slog.New(slog.DiscardHandler)
	cfg.KeepKey = true
	cfg.Fatal = func(err error) {
		fmt.Fprintf(os.Stderr, "kiloraft: store %s: %v; the process ends\n", dir, err)
		os.Exit(1)
	}
	o.engine, err = storage.Open(cfg)
	if err != nil {
		o.env.Close()
		if errors.Is(err, storage.ErrDamaged) { // Pebble may have written before that was found
			returnToOwner(dir)
		}
		if errors.Is(err, storage.ErrLocked) {
			err = fmt.Errorf("%w; stop the node first", err)
		}
		if !cfg.AcceptLoss && !cfg.SetAside {
			err = WithReplaceAdvice(err, ReplaceAdvice)
		}
		return nil, fmt.Errorf("store %s: %w", dir, explainUnconverted(dir, err))
	}
	return o, nil
}

// Close closes the store. If root has opened it, its files belong to the owner of its folder afterwards.
func (o *Offline) Close() error {
	defer returnToOwner(o.dir)
	o.env.Close()
	return o.engine.Close()
}

// Identity returns the cluster and node that the store belongs to.
func (o *Offline) Identity() (storage.Identity, error) {
	id, ok, err := o.engine.Identity()
	if err == nil && !ok {
		err = join.ErrNoIdentity
	}
	return id, err
}

// PlanRecovery is offline.PlanRecovery on this store.
func (o *Offline) PlanRecovery(lost []shard.NodeID) ([]offline.Recovery, error) {
	return offline.PlanRecovery(o.engine, o.env, lost)
}

// Recover carries out plans and returns once the result is durable.
func (o *Offline) Recover(ctx context.Context, plans []offline.Recovery) error {
	_, err := await.Result(ctx, func(done func(struct{}, error)) {
		if err := offline.Recover(o.engine, plans, func() { done(struct{}{}, nil) }); err != nil {
			done(struct{}{}, err)
		}
	})
	return err
}

// SetAside makes a copy for OpenSetAside, and returns its folder.
func (o *Offline) SetAside() (dir string, err error) { return o.engine.SetAside() }

// AcceptLoss lets a node start again on the store in dir, which is refused because it has lost writes. damage
// says which logs were cut off for that, if any.
func AcceptLoss(
	ctx context.Context, dir string, keys ...*encryption.Key,
) (id storage.Identity, damage string, err error) {
	o, err := openOffline(storage.Config{Dir: dir, AcceptLoss: true, Keys: keys})
	if err != nil {
		return id, "", err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	id, err = await.Result(ctx, func(done func(storage.Identity, error)) {
		if err := offline.AcceptLoss(o.engine, func(id storage.Identity) { done(id, nil) }); err != nil {
			done(storage.Identity{}, err)
		}
	})
	if err != nil {
		return id, "", fmt.Errorf("store %s: %w", dir, err)
	}
	return id, o.engine.AcceptedDamage(), o.engine.Pardon()
}
