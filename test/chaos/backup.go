package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	// backupProcesses are an owner and a standby.
	backupProcesses = 2
	// backupFaultPause is the longest time between two faults of the processes.
	backupFaultPause = 12 * time.Second
	// backupStallMax is long enough for a standby to take over, so that the stalled process wakes as a second writer.
	backupStallMax = 25 * time.Second
	// snapshotPause is the time between two reads of all keys.
	snapshotPause = 500 * time.Millisecond
)

// backup is a continuous backup of the cluster, and what a client has read meanwhile.
type backup struct {
	cluster    *cluster
	repository string
	keyFile    string

	mu        sync.Mutex
	processes [backupProcesses]*subprocess.Process // nil: stopped on purpose

	running sync.WaitGroup // the goroutines that write the fields below
	faults  int
	reads   []snapshotRead

	restored int
}

// snapshotRead is what a scan of all keys has returned.
type snapshotRead struct {
	revision shard.Revision
	digest   scanDigest
}

// startBackup returns when the backup is restorable. The caller closes the result, also after an error.
func startBackup(ctx context.Context, c *cluster) (*backup, error) {
	b := &backup{cluster: c, repository: filepath.Join(c.Dir, "repository"), keyFile: filepath.Join(c.Dir, "repository.key")}
	key := make([]byte, 32)
	rand.Read(key)
	if err := os.WriteFile(b.keyFile, []byte(hex.EncodeToString(key)), 0o600); err != nil {
		return b, err
	}
	if err := b.start(0); err != nil {
		return b, err
	}
	if err := b.awaitRestorable(ctx, 1); err != nil {
		return b, err
	}
	return b, b.start(1)
}

// start starts a process. The run fails if that ends by itself.
func (b *backup) start(i int) error {
	c := b.cluster
	log := filepath.Join(c.Dir, fmt.Sprintf("backup%d.log", i+1))
	cmd := exec.Command(c.Binary, "backup", "run", "--to", b.repository, "--key-file", b.keyFile,
		"--certs-dir", c.certs, "--client", chaosClient, "--endpoints", c.EndpointList())
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p, err := subprocess.Start(cmd, log)
	if err != nil {
		return err
	}
	b.swap(i, p)
	go func() {
		state := p.State()
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.processes[i] == p {
			c.failures.fail("backup %d ended by itself (%v); the end of its log:\n%s", i+1, state, subprocess.Tail(log, 15))
		}
	}()
	return nil
}

func (b *backup) swap(i int, p *subprocess.Process) (previous *subprocess.Process) {
	b.mu.Lock()
	defer b.mu.Unlock()
	previous, b.processes[i] = b.processes[i], p
	return previous
}

// stop sends a signal to a process, and waits until it has ended.
func (b *backup) stop(i int, signal syscall.Signal) {
	if p := b.swap(i, nil); p != nil {
		if err := p.Stop(signal, stopTimeout); err != nil {
			b.cluster.failures.fail("backup %d: %v", i+1, err)
		}
	}
}

func (b *backup) close() {
	for i := range backupProcesses {
		b.stop(i, syscall.SIGKILL)
	}
}

// accompany injects faults into the processes and reads snapshots until stop is called. Both processes run afterwards.
func (b *backup) accompany(ctx context.Context, reader *client.Client, seed uint64) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	b.running.Go(func() { b.injectFaults(ctx, mathrand.New(mathrand.NewPCG(seed, 5))) })
	b.running.Go(func() {
		for bench.Sleep(ctx, snapshotPause) {
			readCtx, cancel := context.WithTimeout(ctx, opTimeout)
			if read, err := readSnapshot(readCtx, reader); err == nil { // the cluster is often unavailable
				b.reads = append(b.reads, read)
			}
			cancel()
		}
	})
	return func() {
		cancel()
		b.running.Wait()
	}
}

func (b *backup) injectFaults(ctx context.Context, rnd *mathrand.Rand) {
	logf := b.cluster.failures.logf
	for bench.Sleep(ctx, time.Duration(rnd.Int64N(int64(backupFaultPause)))) {
		b.faults++
		i := rnd.IntN(backupProcesses)
		if rnd.IntN(3) == 0 {
			stall := time.Duration(rnd.Int64N(int64(backupStallMax)))
			logf("%-10s pause backup %d for %.1f s", "backup", i+1, stall.Seconds())
			b.mu.Lock()
			p := b.processes[i]
			b.mu.Unlock()
			_ = p.Signal(syscall.SIGSTOP) // an early end is reported by start
			bench.Sleep(ctx, stall)
			_ = p.Signal(syscall.SIGCONT)
			continue
		}
		signal := []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM}[rnd.IntN(2)]
		logf("%-10s backup %d is %v, and starts again", "backup", i+1, signal)
		b.stop(i, signal)
		if err := b.start(i); err != nil {
			b.cluster.failures.fail("backup %d: %v", i+1, err)
			return
		}
	}
}

// readSnapshot reads all keys at the newest revision.
func readSnapshot(ctx context.Context, reader *client.Client) (read snapshotRead, err error) {
	if read.revision, err = reader.Revision(ctx); err == nil {
		read.digest, err = digestScan(ctx, reader, client.ScanOptions{Revision: read.revision})
	}
	return read, err
}

// awaitRestorable waits until the cluster says that the backup has reached a revision.
func (b *backup) awaitRestorable(ctx context.Context, revision shard.Revision) error {
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	for {
		s, err := b.cluster.status(ctx, 5*time.Second)
		if err == nil && s.Backup.RestorableRevision >= revision {
			return nil
		}
		if !bench.Sleep(ctx, 200*time.Millisecond) {
			return fmt.Errorf("the backup is not restorable up to revision %d within %v: %w", revision, healTimeout, ctx.Err())
		}
	}
}
