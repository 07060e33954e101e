package format1

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	progressIntervalDefault = 3 * time.Second
	// progressStepBytes of records are converted between two looks at the clock and the context.
	progressStepBytes = 1 << 20
)

// progress logs how far the conversion has come through the old store's tables.
type progress struct {
	log      *slog.Logger
	db       *pebble.DB
	interval time.Duration

	began, reported time.Time
	records         uint64
	untilStep       int // bytes
}

func (c *conversion) newProgress(db *pebble.DB) *progress {
	now := time.Now()
	return &progress{log: c.Logger, db: db, interval: c.progressInterval, began: now, reported: now}
}

// add counts a record, and reports whether a step begins with it.
func (p *progress) add(key, value []byte) bool {
	p.records++
	if p.untilStep -= len(key) + len(value); p.untilStep >= 0 {
		return false
	}
	p.untilStep = progressStepBytes
	return true
}

// report logs a line if one is due. The conversion is at key.
func (p *progress) report(key []byte) {
	now := time.Now()
	if now.Sub(p.reported) < p.interval {
		return
	}
	p.reported = now
	fields := []any{"records", p.records}
	first, end := []byte{0, sentinel}, []byte{0xff, sentinel}
	// A table that cannot be read gives no estimate here, and an error when the conversion gets to it.
	done, _ := p.db.EstimateDiskUsage(first, key)
	total, _ := p.db.EstimateDiskUsage(first, end)
	if elapsed := now.Sub(p.began); 0 < done && done <= total {
		left := time.Duration(float64(elapsed) * float64(total-done) / float64(done))
		fields = append(fields, "done", fmt.Sprintf("%d%%", 100*done/total),
			"rate", mebibytes(uint64(float64(done)/elapsed.Seconds()))+"/s", "left", left.Round(time.Second))
	}
	p.log.Info("converting the store", fields...)
}

func mebibytes(n uint64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }
