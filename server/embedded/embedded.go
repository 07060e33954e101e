package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/server/storekey"
	"github.com/kiloraft/kiloraft/storage"
)

const defaultMemoryBytes, memoryBytesMin = 64 << 20, 16 << 20

// Config describes a store. Only Dir is needed.
type Config struct {
	Dir         string       // of the data; a new store is created if it is empty or does not exist
	Listen      string       // a loopback address with its port; "": a free port of 127.0.0.1
	MemoryBytes int64        // for memtables and caches, as --memory: at least 16 MiB; 0: 64 MiB
	Logger      *slog.Logger // nil: no log
	// ElectionTimeout is --election-timeout: at most 50 s; 0: 1 s. It matters once other nodes have joined this one.
	ElectionTimeout time.Duration
	// StoreKeyFile is --store-key-file: the path of a file whose first key encrypts Dir; "": Dir is not encrypted.
	StoreKeyFile string
}

// Node is a running store. It is safe for concurrent use.
type Node struct {
	address string
	client  *client.Client
	stop    context.CancelFunc
	ended   context.Context // its cause is errClosed, or the failure
}

var errClosed = errors.New("the store is closed")

// Start returns when the store serves reads and writes. ctx bounds only that wait. The caller closes the node.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	if cfg.Dir == "" {
		return nil, errors.New("embedded: Config.Dir is missing: the folder of the store's data")
	}
	if cfg.MemoryBytes != 0 && cfg.MemoryBytes < memoryBytesMin {
		return nil, fmt.Errorf("embedded: Config.MemoryBytes is %d, and must be 0 or at least 16 MiB", cfg.MemoryBytes)
	}
	keys, err := storekey.Read(ctx, cfg.StoreKeyFile, cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("embedded: %w (Config.StoreKeyFile is --store-key-file)", err)
	}
	log := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	running, stop := context.WithCancel(context.Background())
	ended, end := context.WithCancelCause(context.Background())
	n, ready := &Node{stop: stop, ended: ended}, make(chan struct{})
	go func() {
		err := server.Run(running, server.Config{
			Store: cfg.Dir, Listen: cmp.Or(cfg.Listen, "127.0.0.1:0"), Insecure: true, Logger: log,
			MemoryBytes: cmp.Or(cfg.MemoryBytes, defaultMemoryBytes), StoreKeys: keys,
			// The node is the whole cluster, so an empty store cannot found a second one.
			InitialShards: 1,
			Bound:         func(address string) { n.address = address }, Ready: func(storage.Identity) { close(ready) },
			StoreFailed: end, Raft: node.RaftConfig{ElectionTimeout: cfg.ElectionTimeout},
		})
		end(cmp.Or(err, errClosed))
	}()
	if err := n.connect(ctx, ready, log); err != nil {
		err = cmp.Or(n.Err(), err)
		_ = n.Close() // it has the same error, or one of the stop
		if errors.Is(err, storage.ErrKey) {
			err = fmt.Errorf("%w (Config.StoreKeyFile is --store-key-file)", err)
		}
		return nil, fmt.Errorf("embedded: %w", err)
	}
	return n, nil
}

func (n *Node) connect(ctx context.Context, ready <-chan struct{}, log *slog.Logger) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.ended, cancel)()
	select {
	case <-ready:
	case <-ctx.Done():
		return ctx.Err()
	}
	if n.client, err = client.Open(ctx, client.Options{Endpoints: n.Endpoints(), Logger: log}); err != nil {
		return err
	}
	_, err = n.client.Revision(ctx)
	if errors.Is(err, client.ErrDenied) { // authentication is on, so the program needs a client of its own
		return nil
	}
	return err
}

// Client returns a client without a user, which is closed with the node.
func (n *Node) Client() *client.Client { return n.client }

// Endpoints returns the address for further clients, Kiloraft's or etcd's.
func (n *Node) Endpoints() []string { return []string{n.address} }

// Err returns why the store has ended by itself. It is nil while the store runs, and after an orderly Close. If the
// disk has failed, Dir stays locked and the store's memory taken until the process ends.
func (n *Node) Err() error {
	if err := context.Cause(n.ended); err != errClosed {
		return err
	}
	return nil
}

// Close stops the store, and returns Err. All acknowledged writes are durable, also without it. It may be called again.
func (n *Node) Close() error {
	if n.client != nil {
		_ = n.client.Close() // the store is what can fail
	}
	n.stop()
	<-n.ended.Done()
	return n.Err()
}

// ForTest starts a new store that is closed and removed when the test ends. t is a testing.TB.
func ForTest(t interface {
	Helper()
	Context() context.Context
	TempDir() string
	Cleanup(func())
	Fatal(...any)
	Error(...any)
}) *Node {
	t.Helper()
	n, err := Start(t.Context(), Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}
