//go:build releases

package upgrade

import (
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// load is a running command load.
type load struct {
	*releasetest.Process
	name     string
	requests io.WriteCloser
	reports  *json.Decoder
}

// loadReport is a report of command load.
type loadReport struct {
	Operations, Events      int
	ByKind                  map[string]int
	Seconds, LongestSeconds float64
}

func (r loadReport) rate() float64 { return float64(r.Operations) / r.Seconds }

func (r loadReport) String() string {
	return fmt.Sprintf("%d operations in %.1f s (%.0f/s), the longest %.2f s; %d events; %v", r.Operations, r.Seconds, r.rate(), r.LongestSeconds, r.Events, r.ByKind)
}

// loadConfig describes one client.
type loadConfig struct {
	name    string // of its keys
	program string
	etcd    bool
	certs   string // see the flag of the program
	workers int
	rate    float64 // operations a second; 0: a closed loop
}

// threeClients returns the client of an earlier version, today's and etcd's.
func threeClients(c *cluster, old earlier, workers int, rate float64) []loadConfig {
	return []loadConfig{
		{name: "old", program: releasetest.Program(c.T, old.Commit, "load"), workers: workers, rate: rate},
		{name: "new", program: todaysLoad, workers: workers, rate: rate},
		{name: "etcd", program: todaysLoad, etcd: true, workers: workers, rate: rate},
	}
}

// splitKey returns the key at which a bucket of a client's keys begins. There are 100.
func (cfg loadConfig) splitKey(bucket int) string { return fmt.Sprintf("%s/%02d", cfg.name, bucket) }

// splitFor divides the keys of each client into three shards, so that its transactions span shards.
func (c *cluster) splitFor(configs ...loadConfig) {
	c.T.Helper()
	args := []string{"shard", "split"}
	for _, cfg := range configs {
		args = append(args, "--at", cfg.splitKey(33), "--at", cfg.splitKey(66))
	}
	c.MustRun(nil, args...)
}

func (c *cluster) startLoad(cfg loadConfig) *load {
	c.T.Helper()
	cmd := subprocess.Command(c.T.Context(), cfg.program, "-endpoints", c.EndpointList(), "-name", cfg.name,
		fmt.Sprint("-etcd=", cfg.etcd), "-workers", fmt.Sprint(cfg.workers), "-rate", fmt.Sprint(cfg.rate))
	if cfg.certs != "" {
		cmd.Args = append(cmd.Args, "-certs", cfg.certs)
	}
	requests, err := cmd.StdinPipe()
	if err != nil {
		c.T.Fatal(err)
	}
	// The pipe of cmd.StdoutPipe would be closed at the command's end, perhaps before its last report is read.
	reports, stdout, err := os.Pipe()
	if err != nil {
		c.T.Fatal(err)
	}
	defer stdout.Close()
	c.T.Cleanup(func() { _ = reports.Close() })
	cmd.Stdout = stdout
	return &load{releasetest.StartProcess(c.T, cmd), cfg.name, requests, json.NewDecoder(reports)}
}

// loads are clients that run at once.
type loads []*load

func (c *cluster) startLoads(configs ...loadConfig) (all loads) {
	c.T.Helper()
	for _, cfg := range configs {
		all = append(all, c.startLoad(cfg))
	}
	return all
}

// progress returns when each client has completed every kind of operation again.
func (all loads) progress() []loadReport {
	all[0].T.Helper()
	for _, l := range all {
		_, _ = fmt.Fprintln(l.requests) // if the client has ended, its report is missing
	}
	return all.reports()
}

// spareMetaShard makes the clients grant no lease until the next progress. The replicas of the meta shard can be
// compared only between two of its writes.
func (all loads) spareMetaShard() {
	for _, l := range all {
		_, _ = fmt.Fprintln(l.requests, "no leases")
	}
}

// finish stops the clients. Each compares the cluster and its watch with its acknowledged writes.
func (all loads) finish() []loadReport {
	all[0].T.Helper()
	for _, l := range all {
		_ = l.requests.Close()
	}
	return all.reports()
}

func (all loads) reports() []loadReport {
	all[0].T.Helper()
	reports := make([]loadReport, len(all))
	for i, l := range all {
		if err := l.reports.Decode(&reports[i]); err != nil {
			l.T.Fatalf("the %s client has failed (%v): %s", l.name, err, subprocess.LastLines(l.Wait().Stderr, 3))
		}
	}
	return reports
}
