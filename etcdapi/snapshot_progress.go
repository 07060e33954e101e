package etcdapi

import (
	"log/slog"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
)

const snapshotLogInterval = 5 * time.Second

// snapshotProgress logs the steps of a snapshot, and in between how far it has come. A timer does that, so a snapshot that stalls shows
// too.
type snapshotProgress struct {
	log     *slog.Logger
	started time.Time

	mu          sync.Mutex
	timer       *time.Timer // nil before the first step, and after the end
	step        string
	began       time.Time
	done, total uint64 // bytes of the step; a total of 0 is unknown
}

func startSnapshotProgress(log *slog.Logger) *snapshotProgress {
	return &snapshotProgress{log: log, started: time.Now()}
}

// begin begins a step of about that many bytes.
func (p *snapshotProgress) begin(step string, bytes uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.step, p.began = step, time.Now()
	p.done, p.total = 0, bytes
	if p.timer == nil {
		p.timer = time.AfterFunc(snapshotLogInterval, p.report)
	}
	p.log.Info("etcd snapshot: "+step, "size", words.Size(bytes))
}

func (p *snapshotProgress) add(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done += uint64(bytes)
}

func (p *snapshotProgress) report() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer == nil {
		return
	}
	p.timer.Reset(snapshotLogInterval)
	rate := float64(p.done) / time.Since(p.began).Seconds()
	attributes := []any{"done", words.Size(p.done), "rate", words.Size(uint64(rate)) + "/s"}
	if p.done > 0 && p.done < p.total {
		attributes = append(attributes, "percent", 100*p.done/p.total, "left", words.Elapsed(float64(p.total-p.done)/rate))
	}
	p.log.Info("etcd snapshot: "+p.step, attributes...)
}

func (p *snapshotProgress) end(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
		p.timer = nil
	}
	took := words.Elapsed(time.Since(p.started).Seconds())
	if err != nil {
		p.log.Warn("etcd snapshot: failed", "took", took, "err", err)
		return
	}
	p.log.Info("etcd snapshot: sent", "size", words.Size(p.total), "took", took)
}
