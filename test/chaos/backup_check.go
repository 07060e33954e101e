package main

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/child"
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
			if err := b.restoreAndCompare(ctx, filepath.Join(b.cluster.dir, fmt.Sprintf("restored%d", i+1)), read); err != nil {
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
	address, release, err := child.HoldPort()
	if err != nil {
		return err
	}
	defer release()
	cmd := exec.Command(b.cluster.binary, "start", "--insecure", "--store", store, "--listen", address, "--http", "", "--memory", nodeMemory)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p, err := subprocess.Start(cmd, store+".log")
	if err != nil {
		return err
	}
	defer p.Kill()
	if err := b.runCLI(ctx, "init", "--endpoints", address, "--timeout", startTimeout.String()); err != nil {
		return err
	}
	if err := b.runCLI(ctx, "restore", "--from", b.repository, "--key-file", b.keyFile, "--revision", fmt.Sprint(want.revision), "--endpoints", address); err != nil {
		return err
	}
	restored, err := client.Open(ctx, client.Options{Endpoints: []string{address}, Logger: slog.New(slog.DiscardHandler)})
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
	p.Kill()
	return os.RemoveAll(store)
}

// runCLI runs a command that does not concern the cluster under test.
func (b *backup) runCLI(ctx context.Context, args ...string) error {
	return subprocess.Run(subprocess.Command(ctx, b.cluster.binary, args...)).Decode(nil)
}
