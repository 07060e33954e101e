package kubernetes

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/internal/words"
)

// Bounds of a Config.
const (
	maxNodes        = 5_000_000
	maxStandingPods = 1_000_000_000
	maxAPIServers   = 32
	maxBulkReaders  = 1000
	maxQuiet        = 1000
	maxPrefixBytes  = 256
	minObjectBytes  = 2 * stampBytes
)

// Compaction says when a run compacts the store. That removes the history of all keys, also outside the prefix.
type Compaction string

// The values of Compaction.
const (
	CompactAuto   Compaction = "auto" // while the store has no keys outside the prefix
	CompactAlways Compaction = "always"
	CompactNever  Compaction = "never"
)

// Version is the release of Kubernetes whose requests a run sends.
type Version string

// The values of Version. The package's comment says how their loads differ.
const (
	Version133 Version = "1.33"
	Version134 Version = "1.34"
	Version137 Version = "1.37"
)

// Versions returns the values of Version as text.
func Versions() []string { return []string{string(Version133), string(Version134), string(Version137)} }

// Config describes a run. Its errors name the flags of `kiloraft bench kubernetes`.
type Config struct {
	Endpoints   []string // host:port
	Credentials credentials.TransportCredentials
	DialOptions []grpc.DialOption // further ones, as for a user
	// Timeout bounds a request with all its attempts, and the silence of a watch that is behind in the end.
	Timeout time.Duration

	Version    Version
	Nodes      int // with FindLimit, of the first step
	APIServers int
	// Interval is the time between two updates of a node's lease. The rates of all other writes, of counts and of
	// lists follow from it.
	Interval         time.Duration
	Warmup, Duration time.Duration // with FindLimit, of each step
	Period           time.Duration // of Report.Periods
	FindLimit        bool
	// Threshold is what the p99 of writes and of watch lag must stay below in a step of FindLimit.
	Threshold time.Duration

	Prefix          string // of all keys; ends with a slash
	PodBytes        int    // also of a node
	PodsPerNode     int    // standing pods: they are loaded before the run, and only counted and listed
	StandingBytes   int    // of a standing pod; 0: PodBytes
	Keep            bool
	Compaction      Compaction
	CompactInterval time.Duration

	// Version133 ignores these fields.
	QuietResources int           // nobody writes them, and each apiserver watches each
	CheckInterval  time.Duration // between an apiserver's consistency checks; 0: there are none
	RestartAfter   time.Duration // the measured time after which the last apiserver restarts; 0: never
	CompactWait    time.Duration // for which no compaction passes the revision of a check or a restart
	EventTTL       time.Duration // 0: CompactInterval, but at least Timeout

	StalledAPIServers int // further ones, which read their watches only after the load has ended
	CountsAtOnce      int // clients that count the whole prefix without a pause
	ListsAtOnce       int // clients that list the whole prefix without a pause, and without pages

	// Ready, if it is set, is called when the objects are loaded and the watches open. The load begins when it returns.
	Ready func()
	// Stop, if it is set and closed, ends the load before Duration is over. Unlike after the end of the context, all is checked.
	Stop <-chan struct{}
	// Progress, if it is set, is called at the start of each phase, and then about ten times a second. The run waits for it.
	Progress func(Progress)
	// Observer may be nil.
	Observer Observer
}

// DefaultConfig returns a Config that lacks only its endpoints.
func DefaultConfig() Config {
	return Config{
		Credentials: insecure.NewCredentials(), Timeout: 10 * time.Second,
		Nodes: 5000, APIServers: 3, Interval: 10 * time.Second, Warmup: 2 * time.Second, Duration: 30 * time.Second,
		Period: time.Minute, Threshold: 250 * time.Millisecond,
		Prefix: "/kiloraft-bench/", PodBytes: 10_000, Compaction: CompactAuto, CompactInterval: 20 * time.Second,
		Version: Version134, QuietResources: 100, CheckInterval: 5 * time.Minute, RestartAfter: 15 * time.Second,
		CompactWait: 5 * time.Minute,
	}
}

// StepDuration is a Duration with which FindLimit takes two to three minutes.
const StepDuration = 10 * time.Second

// Check returns an error if a field is out of its bounds.
func (c *Config) Check() error {
	for _, n := range []struct {
		flag               string
		value, least, most int
	}{
		{"--nodes", c.Nodes, 1, maxNodes},
		{"--apiservers", c.APIServers, 1, maxAPIServers},
		{"--pod-size", c.PodBytes, minObjectBytes, MaxObjectBytes},
		{"--standing-size", c.standingBytes(), minObjectBytes, MaxObjectBytes},
		{"--pods-per-node", c.PodsPerNode, 0, maxStandingPods / max(c.Nodes, 1)},
		{"--quiet-resources", c.QuietResources, 0, maxQuiet},
		{"--stalled-apiservers", c.StalledAPIServers, 0, maxAPIServers},
		{"--counts-at-once", c.CountsAtOnce, 0, maxBulkReaders},
		{"--lists-at-once", c.ListsAtOnce, 0, maxBulkReaders},
	} {
		if n.value < n.least || n.value > n.most {
			return fmt.Errorf("%s: must be between %d and %s, got %d", n.flag, n.least, words.Count(uint64(n.most)), n.value)
		}
	}
	for _, d := range []struct {
		flag               string
		value, least, most time.Duration
	}{
		{"--timeout", c.Timeout, time.Millisecond, 24 * time.Hour},
		{"--lease-interval", c.Interval, 10 * time.Millisecond, 10 * time.Minute},
		{"--warmup", c.Warmup, 0, 24 * time.Hour},
		{"--duration", c.Duration, time.Millisecond, 30 * 24 * time.Hour},
		{"--threshold", c.Threshold, time.Millisecond, time.Minute},
		{"--compact-interval", c.CompactInterval, 10 * time.Millisecond, 24 * time.Hour},
		{"--check-interval", c.CheckInterval, 0, 24 * time.Hour},
		{"--restart-after", c.RestartAfter, 0, 30 * 24 * time.Hour},
		{"--compact-wait", c.CompactWait, 0, 24 * time.Hour},
		{"--event-ttl", c.EventTTL, 0, 24 * time.Hour},
	} {
		if d.value < d.least || d.value > d.most {
			return fmt.Errorf("%s: must be between %v and %v, got %v", d.flag, d.least, d.most, d.value)
		}
	}
	switch {
	case len(c.Endpoints) == 0:
		return errors.New("--endpoints: must not be empty")
	case len(c.Prefix) < 2 || len(c.Prefix) > maxPrefixBytes || !strings.HasSuffix(c.Prefix, "/"):
		return fmt.Errorf("--prefix: must be a name of at most %d bytes that ends with a slash, got %q", maxPrefixBytes, c.Prefix)
	case c.Compaction != CompactAuto && c.Compaction != CompactAlways && c.Compaction != CompactNever:
		return fmt.Errorf("--compact: must be auto, always or never, got %q", c.Compaction)
	case !slices.Contains(Versions(), string(c.Version)):
		return fmt.Errorf("--kubernetes-version: must be %s, got %q", words.Join(Versions(), "or"), c.Version)
	}
	return nil
}

// WritesPerSecond returns the rate at which writes are due.
func (c *Config) WritesPerSecond() float64 {
	return float64(c.newSchedule(0, c.Nodes).total) / c.Interval.Seconds()
}

// since134 reports whether the run sends what Version133 lacks.
func (c *Config) since134() bool { return c.Version != Version133 }

// written returns the number of resources that the run writes. They are the first ones.
func (c *Config) written() resource {
	if c.since134() {
		return resourceCount
	}
	return nodeObjects
}

// eventLifetime returns how long an event lives at least. By default its lease outlasts all attempts to write it.
func (c *Config) eventLifetime() time.Duration {
	switch {
	case !c.since134():
		return eventTTL
	case c.EventTTL > 0:
		return c.EventTTL
	}
	return max(c.CompactInterval, c.Timeout)
}

func (c *Config) standingBytes() int {
	if c.StandingBytes == 0 {
		return c.PodBytes
	}
	return c.StandingBytes
}
