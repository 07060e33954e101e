package maintenance

import (
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
)

// A part of a walk ends after so many keys or bytes. The rates are those of one walk.
const (
	measurePartKeys       = 2048
	measurePartBytes      = 1 << 20
	measureKeysPerSecond  = 200_000
	measureBytesPerSecond = 64 << 20
)

// measureTime returns the time that the pace requires for reading so many keys and bytes.
func measureTime(keys, bytes int) time.Duration {
	return time.Duration(max(float64(bytes)/measureBytesPerSecond, float64(keys)/measureKeysPerSecond) * float64(time.Second))
}

// pacedWalk reads a shard in parts, and rests after each so that the walk keeps to the pace of measureTime. For
// example, a part of 2,048 small keys may take about 10 ms. If it has taken 2 ms, a rest of 8 ms follows.
//
// It runs one walk at a time. The maintenance queue owns it.
type pacedWalk struct {
	timer env.Timer // nil until it is armed for the first time
}

// run calls readPart on the pool until that reports no more, and then ended on the maintenance queue. readPart returns
// the measureTime of what it has read.
func (w *pacedWalk) run(cfg *Config, readPart func() (cost time.Duration, more bool), ended func()) {
	cfg.DiskPool.Submit(func() {
		began := cfg.Env.Now()
		cost, more := readPart()
		rest := cost - (cfg.Env.Now() - began)
		cfg.Queue.Submit(func() {
			if !more {
				ended()
				return
			}
			w.timer = cfg.Env.AfterFunc(rest, cfg.Queue, func() { w.run(cfg, readPart, ended) })
		})
	})
}
