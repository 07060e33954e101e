package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/admin/recovery"
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/server/force"
	"github.com/kiloraft/kiloraft/server/internal/rejoin"
	"github.com/kiloraft/kiloraft/server/storekey"
	"github.com/kiloraft/kiloraft/storage"
)

// lastWordsTimeout bounds the messages of a process that ends because of its disk. The log may lie on a disk that hangs.
const lastWordsTimeout = 2 * time.Second

// replaceAdvice says what to do with a damaged store, for the command that has started the node.
func (c *Config) replaceAdvice() string {
	if !c.hasDataDir() {
		return recovery.ReplaceAdvice
	}
	return "Replace this store: move --data-dir away, and start the member with --initial-cluster-state existing. " +
		"If no other member has the data, restore a snapshot, or see `kiloraft debug accept-loss --help`"
}

func (s *server) openStore(ctx context.Context) error {
	if err := s.convertStore(ctx); err != nil {
		return err
	}
	storekey.Log(s.log, s.cfg.StoreKeys)
	s.env = prod.New()
	engine, err := storage.Open(storage.Config{
		Dir: s.cfg.Store, MemoryBytes: s.cfg.MemoryBytes, TablesOpenMax: s.tablesOpenMax, Env: s.env, Logger: s.log,
		FS: s.cfg.disk, Fatal: s.storeFailed, Stopping: ctx.Done(), LiveCopies: s.cfg.hasDataDir(),
		ReplaceAdvice: s.cfg.replaceAdvice(), Keys: s.cfg.StoreKeys,
		// An empty store may yet join any cluster, with any binary. A raised one would finalize an older cluster.
		InitialVersion: clusterversion.V1,
	})
	if errors.Is(err, context.Canceled) {
		s.log.Info("stopped while changing the store's key; the next start continues, and needs the same keys")
		return ctx.Err()
	}
	if !s.cfg.hasDataDir() || s.cfg.EtcdFiles != nil { // otherwise giveUpStore has the advice
		err = recovery.WithReplaceAdvice(err, s.cfg.replaceAdvice())
	}
	if err != nil {
		return fmt.Errorf("store %s: %w", s.cfg.Store, err)
	}
	s.engine = engine
	return nil
}

// giveUpStore is rejoin.Member.GiveUpStore with the member's credentials.
func giveUpStore(ctx context.Context, cfg Config, refusal error) error {
	if cfg.Member.Alone && !force.NoteOf(cfg.Store).Exists() { // the operator wants this store, and not the others'
		return fmt.Errorf("%w. To use this store for --force-new-cluster, run `kiloraft debug accept-loss` first", refusal)
	}
	source, err := certs.OpenPeer(*cfg.Peers, cfg.Logger)
	if err != nil {
		return errors.Join(refusal, err)
	}
	direct := dialer.From(cfg.localAddr(), cfg.Logger)
	peers := newPeerClient(source.ClientCredentials(), grpc.WithContextDialer(direct.Context))
	defer peers.close()
	member := rejoin.Member{Dir: datadir.Dir(cfg.Member.DataDir), Address: cfg.Advertise, Log: cfg.Logger,
		Dial: func(address string) (grpc.ClientConnInterface, error) { return peers.conn(address) }}
	return member.GiveUpStore(withNodeRole(ctx), refusal)
}

// storeFailed ends the process. After a failed write or sync, memory and disk no longer agree.
func (s *server) storeFailed(err error) {
	if s.cfg.StoreFailed != nil {
		s.abandonStore(recovery.WithReplaceAdvice(err, s.cfg.replaceAdvice()))
	}
	time.AfterFunc(lastWordsTimeout, func() { os.Exit(1) })
	s.log.Error("disk failed; the process ends", "store", s.cfg.Store, "err", err)
	fmt.Fprintf(os.Stderr, "kiloraft: store %s: %v; the process ends\n", s.cfg.Store, err)
	advice := "Repair the disk or free space on it, and start the node again. If the disk is beyond repair: "
	if errors.Is(err, storage.ErrDamaged) {
		advice = ""
	}
	fmt.Fprintf(os.Stderr, "kiloraft: %s%s\n", advice, s.cfg.replaceAdvice())
	os.Exit(1)
}

// abandonStore cuts the node off, and never returns: Pebble assumes that a failure is the end. All commits wait for it,
// so none is acknowledged any more.
func (s *server) abandonStore(err error) {
	s.stop(err)
	for _, l := range s.listeners() {
		_ = l.Close()
		l.CloseConnections()
	}
	s.cfg.StoreFailed(err)
	select {}
}
