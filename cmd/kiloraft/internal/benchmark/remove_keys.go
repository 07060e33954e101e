package benchmark

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// removalPasses is 2 because a write that was under way when its client was interrupted may take effect after the
	// first pass has read its key.
	removalPasses = 2
	// removalBatches is the number of batches of deletes at a time.
	removalBatches = 8
)

// removeBenchKeys removes the keys of all runs with a prefix. It deletes them one by one and not as a range, because
// the range may also have the keys of another machine, whose prefix begins with this one.
func removeBenchKeys(ctx context.Context, cc *cli.Context, store *client.Client, c *bench.Config) error {
	r := &remover{cc: cc, store: store, config: c, line: output.NewProgressLine(cc.Stderr), started: time.Now()}
	var err error
	for pass := 0; pass < removalPasses && err == nil; pass++ {
		err = r.pass(ctx)
	}
	r.line.End()
	if err != nil {
		return fmt.Errorf("failed to delete the benchmark keys: %w; run `kiloraft kv del-range --prefix %s`",
			cli.WithoutOperation(err), words.ShellQuote(shard.FormatUserKey([]byte(c.Prefix))))
	}
	fmt.Fprintf(cc.Stderr, "benchmark keys deleted: %s\n", words.Count(r.removed.Load()))
	return nil
}

// remover removes keys. --timeout bounds the wait for each answer, not the removal.
type remover struct {
	cc      *cli.Context
	store   *client.Client
	config  *bench.Config
	line    *output.ProgressLine
	started time.Time
	removed atomic.Uint64
}

// pass reads the range once, and deletes what the run owns.
func (r *remover) pass(ctx context.Context) error {
	deleting, ctx := errgroup.WithContext(ctx)
	deleting.SetLimit(removalBatches)
	page := client.ScanOptions{KeysOnly: true, PageRows: shard.BatchOpsMax}
	for page.Start, page.End = r.config.Range(); page.Start != nil; {
		scanCtx, cancel := r.cc.WithTimeout(ctx)
		rows, resume, err := r.store.ScanPage(scanCtx, page)
		cancel()
		if err != nil {
			return cmp.Or(deleting.Wait(), err)
		}
		page.Start = resume
		deleting.Go(func() error { return r.deleteOwned(ctx, rows) })
		elapsed := time.Since(r.started)
		r.line.Show(elapsed, output.DeletionText(elapsed, r.removed.Load()))
	}
	return deleting.Wait()
}

func (r *remover) deleteOwned(ctx context.Context, rows []client.KeyValue) error {
	var deletes []client.BatchOp
	for _, row := range rows {
		if r.config.Owns(row.Key) {
			deletes = append(deletes, client.DeleteOp(row.Key))
		}
	}
	if len(deletes) == 0 {
		return nil
	}
	ctx, cancel := r.cc.WithTimeout(ctx)
	defer cancel()
	_, err := r.store.Batch(ctx, client.BatchRequest{Then: deletes})
	if err == nil {
		r.removed.Add(uint64(len(deletes)))
	}
	return err
}
