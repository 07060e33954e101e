package disk

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A disk that hangs returns no error. Its node answers the network and acknowledges nothing. Pebble's
// health checks time every write and sync, and every 2 s they report those that have lasted for
// stallThreshold. pebble.Open adds them only to its default file system.
//
// The duration in a report proves nothing: it includes the time for which the process or its machine was
// paused. So only the time between consecutive reports of one operation counts. The process was running
// then, and the operation still did not end.
const (
	stallThreshold = time.Second
	// stallReportGap is the time without a report after which an operation has ended, or the process
	// was paused.
	stallReportGap = 4 * time.Second
	// StallMax is the time after which an operation that hangs fails the engine.
	StallMax = 30 * time.Second
)

// StallDetector finds operations of the disk that hang. It is safe for concurrent use.
type StallDetector struct {
	Log    *slog.Logger
	Fail   func(error) // gets an operation that has hung for StallMax
	checks io.Closer   // nil if simulated

	mu  sync.Mutex
	ops []slowOp
}

// slowOp is an operation that Pebble has reported.
type slowOp struct {
	path                    string
	began                   time.Time
	firstReport, lastReport time.Time
}

// stall returns for how long the operation is known to hang; 0 after a single report.
func (o *slowOp) stall() time.Duration {
	if watched := o.lastReport.Sub(o.firstReport); watched >= stallThreshold {
		return stallThreshold + watched
	}
	return 0
}

// Watch returns fs with health checks that report to d.
func (d *StallDetector) Watch(fs vfs.FS) vfs.FS {
	fs, d.checks = vfs.WithDiskHealthChecks(fs, stallThreshold, nil, d.report)
	return fs
}

// Close ends the health checks.
func (d *StallDetector) Close() {
	if d.checks != nil {
		_ = d.checks.Close() // it never fails
	}
}

func (d *StallDetector) report(info vfs.DiskSlowInfo) {
	before, stall := d.note(info)
	switch {
	case stall >= StallMax:
		d.Fail(fmt.Errorf("the disk hangs: a %s of %s has not ended in %v", info.OpType, info.Path, stall.Round(time.Second)))
	case stall > 0 && before == 0:
		// The log may lie on the same disk, and the next report must not wait for it.
		go d.Log.Warn("storage: the disk hangs; if this persists, the process ends", slog.String("operation", info.OpType.String()),
			slog.String("file", info.Path), slog.Duration("limit", StallMax))
	}
}

// timeSync runs a sync of the WAL, and logs a slow one in etcd's words. The reports of Pebble miss one that lies
// between two of them. d and its Log may be nil.
func (d *StallDetector) timeSync(sync func() error) error {
	if d == nil || d.Log == nil {
		return sync()
	}
	began := time.Now()
	err := sync()
	if took := time.Since(began); took > stallThreshold {
		go d.Log.Warn("slow fdatasync", "took", took.Round(time.Microsecond), "expected-duration", stallThreshold)
	}
	return err
}

// note returns the stall of an operation before its report, and with it.
func (d *StallDetector) note(info vfs.DiskSlowInfo) (before, stall time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	d.forgetLocked(now)
	began := now.Add(-info.Duration)
	for i := range d.ops {
		if o := &d.ops[i]; o.path == info.Path && began.Sub(o.began).Abs() < stallThreshold/2 {
			before, o.lastReport = o.stall(), now
			return before, o.stall()
		}
	}
	d.ops = append(d.ops, slowOp{info.Path, began, now, now})
	return 0, 0
}

func (d *StallDetector) forgetLocked(now time.Time) {
	d.ops = slices.DeleteFunc(d.ops, func(o slowOp) bool { return now.Sub(o.lastReport) >= stallReportGap })
}

// Longest returns for how long a write or a sync has been hanging, or 0.
func (d *StallDetector) Longest() (longest time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.forgetLocked(time.Now())
	for i := range d.ops {
		longest = max(longest, d.ops[i].stall())
	}
	return longest
}
