package backup

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// copiers is the number of range files that are under way. Each takes Tuning.FileBytes and a page.
	copiers = 8
	// A page occupies a node for a few milliseconds. With a low rate it is smaller, so that the load is even.
	pageBytesMax   = 1 << 20
	pageBytesMin   = 4 << 10
	pagesPerSecond = 16

	logInterval = 15 * time.Second
)

// fullCopy copies all keys into range files.
//
// Each file has a revision of its own, the newest when it begins. So the copy may outlast the retention, and holds nothing back.
// Shards only divide the work: a scan follows splits by itself.
type fullCopy struct {
	chain     *chain
	start     client.Revision
	limiter   *rate.Limiter
	pageBytes int
	busy      *semaphore.Weighted

	mu       sync.Mutex
	ranges   []repository.Range // durable
	progress Progress           // includes files that are being filled
}

// newCopy returns a copy that has some ranges already.
func (c *chain) newCopy(start client.Revision, ranges []repository.Range) *fullCopy {
	f := &fullCopy{chain: c, start: start, ranges: ranges, busy: semaphore.NewWeighted(busyCopiersMax),
		limiter: rate.NewLimiter(rate.Inf, 0), pageBytes: min(pageBytesMax, c.Tuning.FileBytes)}
	if c.Rate > 0 {
		f.pageBytes = int(min(int64(f.pageBytes), max(c.Rate/pagesPerSecond, pageBytesMin)))
		f.limiter = rate.NewLimiter(rate.Limit(c.Rate), f.pageBytes)
	}
	for _, r := range ranges {
		f.progress.Keys += r.Keys
		f.progress.Bytes += r.Bytes
	}
	return f
}

// run returns when the ranges cover all keys. It writes partial manifests meanwhile.
func (f *fullCopy) run(ctx context.Context) error {
	shards := f.chain.state.lastShards()
	for _, s := range shards {
		f.progress.TotalBytes += s.Bytes
	}
	f.count(0, 0)
	// The first one keeps the expiry of another process away.
	if err := f.checkpoint(ctx); err != nil {
		return err
	}
	spans := divide(missingSpans(f.ranges), shards, int64(f.chain.Tuning.FileBytes))
	queue := make(chan repository.Span, len(spans))
	for _, span := range spans {
		queue <- span
	}
	close(queue)

	group, ctx := errgroup.WithContext(ctx)
	var copying sync.WaitGroup
	for range min(copiers, len(spans)) {
		copying.Add(1)
		group.Go(func() error {
			defer copying.Done()
			return f.copySpans(ctx, queue)
		})
	}
	copied := make(chan struct{})
	group.Go(func() error { return f.accompany(ctx, copied) })
	copying.Wait()
	close(copied)
	return group.Wait()
}

// accompany writes partial manifests and logs the progress, until copied is closed.
func (f *fullCopy) accompany(ctx context.Context, copied <-chan struct{}) error {
	checkpoints, logs := time.Tick(f.chain.Tuning.ListInterval), time.Tick(logInterval)
	began, earlier := time.Now(), f.currentProgress()
	for {
		select {
		case <-copied:
			return nil
		case <-logs:
			f.logProgress(earlier.Bytes, time.Since(began))
		case <-checkpoints:
			if err := f.checkpoint(ctx); err != nil {
				return err
			}
		}
	}
}

// logProgress logs the rate since the copy had earlierBytes. The caller of a single backup shows the progress itself.
func (f *fullCopy) logProgress(earlierBytes int64, elapsed time.Duration) {
	p := f.currentProgress()
	if perSecond := float64(p.Bytes-earlierBytes) / elapsed.Seconds(); perSecond > 0 && !f.chain.Once {
		f.chain.Log.Info("full backup in progress", "done", words.Size(uint64(p.Bytes)),
			"total", words.Size(uint64(p.TotalBytes)),
			"rate", words.Size(uint64(perSecond))+"/s", "left", words.Elapsed(float64(p.TotalBytes-p.Bytes)/perSecond))
	}
}

func (f *fullCopy) currentProgress() Progress {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.progress
}

func (f *fullCopy) checkpoint(ctx context.Context) error {
	manifest := f.manifest()
	if _, err := f.chain.fence(ctx); err != nil {
		return err
	}
	return f.chain.writer.WritePartialManifest(ctx, manifest)
}

func (f *fullCopy) manifest() repository.Manifest {
	f.mu.Lock()
	defer f.mu.Unlock()
	return repository.Manifest{Start: f.start, Time: f.chain.now(), Ranges: slices.Clone(f.ranges)}
}

func (f *fullCopy) copySpans(ctx context.Context, queue <-chan repository.Span) error {
	rows := repository.NewBuilder(f.chain.Tuning.FileBytes + f.pageBytes)
	for span := range queue {
		for more := true; more; {
			rows.Reset()
			revision, rest, err := f.scan(ctx, span, rows)
			if err != nil {
				return err
			}
			covered := span
			if more = rest != nil; more {
				covered.End, span.Start = rest, rest
			}
			if err := f.writeRange(ctx, rows, covered, revision); err != nil {
				return err
			}
		}
	}
	return nil
}

// scan reads the beginning of a span at one revision. rest is the first key that it has not covered, or nil.
//
// It ends when the file is full, and after half a Tuning.ListInterval, so that a slow copy has something to resume from. It also
// ends if its revision is compacted: what it has read stays true.
func (f *fullCopy) scan(ctx context.Context, span repository.Span, rows *repository.Builder) (revision client.Revision, rest []byte, err error) {
	options := client.ScanOptions{Start: span.Start, End: span.End, PageRows: shard.PageRowsMax}
	for began := time.Now(); ; {
		page, resume, err := f.readPage(ctx, &options)
		switch {
		case err == errRevisionGone && rows.Len() == 0:
			options.Revision = 0
			continue
		case err == errRevisionGone:
			return options.Revision, options.Start, nil
		case err != nil:
			return 0, nil, err
		}
		size := 0
		for _, kv := range page {
			rows.AddKey(kv)
			size += len(kv.Key) + len(kv.Value)
		}
		f.count(len(page), size)
		if err := f.throttle(ctx, size); err != nil {
			return 0, nil, err
		}
		if resume == nil || rows.Size() >= f.chain.Tuning.FileBytes || time.Since(began) >= f.chain.Tuning.ListInterval/2 {
			return options.Revision, resume, nil
		}
		options.Start = resume
	}
}

var errRevisionGone = errors.New("the revision of the range is compacted")

// readPage reads the next page, and first sets the revision if there is none.
//
// That revision comes from the meta shard. A shard's latest state could lack a write below the start of the copy that is still on its
// way, and the events would not bring it.
func (f *fullCopy) readPage(ctx context.Context, options *client.ScanOptions) (page []client.KeyValue, resume []byte, err error) {
	turn, err := f.beginTurn(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer turn.end(ctx)
	options.PageBytes = turn.pageBytes
	gone, isFirst := false, options.Revision == 0
	err = f.chain.retry.do(ctx, "read the keys", func(ctx context.Context) (err error) {
		if isFirst {
			at, err := f.chain.takeTimestamp(ctx)
			if err != nil {
				return err
			}
			options.Revision = at.Revision
		}
		ctx, cancel := context.WithTimeout(ctx, bulkTimeout)
		defer cancel()
		page, resume, err = f.chain.Client.ScanPage(ctx, *options)
		if gone = !isFirst && errors.Is(err, client.ErrCompacted); gone {
			return nil
		}
		if named, ok := errors.AsType[*client.OpError](err); ok {
			return named.Err // it is logged, and the scan starts at a stored key
		}
		return err
	})
	if err == nil && gone {
		err = errRevisionGone
	}
	return page, resume, err
}

func (f *fullCopy) writeRange(ctx context.Context, rows *repository.Builder, span repository.Span, revision client.Revision) error {
	leases, err := f.chain.leasesOf(ctx, rows)
	if err != nil {
		return err
	}
	turn, err := f.beginTurn(ctx)
	if err != nil {
		return err
	}
	file, r, err := f.chain.writer.SealRange(rows, f.start, span, revision, leases)
	turn.end(ctx)
	if err == nil {
		err = f.chain.writer.Put(ctx, file)
	}
	if err == nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.ranges = append(f.ranges, r)
	}
	return err
}

// count adds to the progress, and reports it.
func (f *fullCopy) count(keys, size int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := &f.progress
	p.Keys += int64(keys)
	p.Bytes += int64(size)
	p.TotalBytes = max(p.TotalBytes, p.Bytes)
	f.chain.report.update(func(r *report) { r.copying = new(*p) })
	f.chain.Progress(*p)
}

// missingSpans returns the keys that no range has, in order.
func missingSpans(ranges []repository.Range) (missing []repository.Span) {
	var next []byte
	for _, r := range slices.SortedFunc(slices.Values(ranges), func(a, b repository.Range) int { return bytes.Compare(a.Start, b.Start) }) {
		if bytes.Compare(next, r.Start) < 0 {
			missing = append(missing, repository.Span{Start: next, End: r.Start})
		}
		if next = r.End; len(next) == 0 {
			return missing
		}
	}
	return append(missing, repository.Span{Start: next})
}

// divide cuts spans at the borders of shards. Small shards stay together until they have bytesMin.
func divide(spans []repository.Span, shards repository.Shards, bytesMin int64) (pieces []repository.Span) {
	for _, span := range spans {
		var size int64
		for ; len(shards) > 0 && (len(span.End) == 0 || bytes.Compare(shards[0].Start, span.End) < 0); shards = shards[1:] {
			switch s := shards[0]; {
			case bytes.Compare(s.Start, span.Start) <= 0:
				size = s.Bytes
			case size < bytesMin:
				size += s.Bytes
			default:
				pieces = append(pieces, repository.Span{Start: span.Start, End: s.Start})
				span.Start, size = s.Start, s.Bytes
			}
		}
		pieces = append(pieces, span)
	}
	return pieces
}
