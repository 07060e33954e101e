package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	// restoresMax is how many of the revisions that were read are restored. The last one is always among them.
	restoresMax    = 10
	restoresAtOnce = 5
)

// check lets the backup catch up, verifies the repository, and restores revisions that were read. The clients must be stopped.
func (b *backup) check(ctx context.Context, reader *client.Client, seed uint64) error {
	last, err := readSnapshot(ctx, reader)
	if err != nil {
		return err
	}
	if err := b.awaitRestorable(ctx, last.revision); err != nil {
		return err
	}
	for i := range backupProcesses {
		b.stop(i, syscall.SIGTERM)
	}
	if err := b.runCLI(ctx, "backup", "verify", "--deep", "--from", b.repository, "--key-file", b.keyFile); err != nil {
		return err
	}
	chosen := slices.Compact(b.reads)
	rand.New(rand.NewPCG(seed, 6)).Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
	chosen = append(chosen[:min(len(chosen), restoresMax-1)], last)
	var all errgroup.Group
	all.SetLimit(restoresAtOnce)
	for i, read := range chosen {
		all.Go(func() error {
			if err := b.restoreAndCompare(ctx, filepath.Join(b.cluster.Dir, fmt.Sprintf("restored%d", i+1)), read); err != nil {
				return fmt.Errorf("revision %d: %w", read.revision, err)
			}
			return nil
		})
	}
	b.restored = len(chosen)
	return all.Wait()
}

// restoreAndCompare restores a revision into a new cluster of one node, which must then have what was read.
func (b *backup) restoreAndCompare(ctx context.Context, store string, want snapshotRead) error {
	n := &localcluster.Node{Store: store}
	c := localcluster.Cluster[*localcluster.Node]{Binary: b.cluster.Binary, Detached: true}
	defer c.Close()
	if err := errors.Join(c.Add(n), n.Start(c.Binary, "--insecure", "--memory", nodeMemory)); err != nil {
		return err
	}
	if err := c.Command(ctx, nil, "init", "--timeout", startTimeout.String()); err != nil {
		return err
	}
	if err := c.Command(ctx, nil, "restore", "--from", b.repository, "--key-file", b.keyFile, "--revision", fmt.Sprint(want.revision)); err != nil {
		return err
	}
	restored, err := client.Open(ctx, client.Options{Endpoints: c.Endpoints(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer restored.Close()
	got, err := readSnapshot(ctx, restored)
	switch {
	case err != nil:
		return err
	case got.digest != want.digest:
		return fmt.Errorf("a client has read %v, and %v were restored in %s", want.digest, got.digest, store)
	case got.revision <= want.revision:
		return fmt.Errorf("the restored cluster is at revision %d", got.revision)
	}
	n.Kill()
	return os.RemoveAll(store)
}

// runCLI runs a command that does not concern the cluster under test.
func (b *backup) runCLI(ctx context.Context, args ...string) error {
	return subprocess.Run(subprocess.Command(ctx, b.cluster.Binary, args...)).Decode(nil)
}
