package main

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/releases/history"
)

// namedBinary has no path while it is a release that buildBinaries has yet to build.
type namedBinary struct{ name, path string }

func (c *config) addBinary(text string) error {
	name, path, ok := strings.Cut(text, "=")
	taken := slices.Contains([]string{"", etcdSystem, kiloraftName, lastRelease}, name) ||
		slices.ContainsFunc(c.binaries, func(b namedBinary) bool { return b.name == name })
	isRelease := slices.Contains(history.Releases, text)
	if (!ok && !isRelease) || taken {
		return errors.New("it must be NAME=PATH or the commit of a release, with a name that no other store has")
	}
	c.binaries = append(c.binaries, namedBinary{name, path})
	if isRelease {
		return nil
	}
	return errorOf(exec.LookPath(path))
}

// buildBinaries builds the releases that -binary and -last-release name.
func (c *config) buildBinaries() (err error) {
	for i, b := range c.binaries {
		if b.path != "" {
			continue
		}
		if c.binaries[i].path, err = buildCommit(b.name); err != nil {
			return err
		}
	}
	return c.buildRelease(false)
}

// otherBinaries returns those of -binary and -last-release.
func (c *config) otherBinaries() []namedBinary {
	if !c.withRelease(false) {
		return c.binaries
	}
	return append(slices.Clone(c.binaries), namedBinary{lastRelease, c.releaseBinary})
}

func (c *config) withBinary(b namedBinary) *config {
	own := *c
	own.kiloraft = b.path
	return &own
}

// allStores returns the stores that -stores names, and a Kiloraft of each other binary.
func (c *config) allStores(kiloraft func(*config) system) []system {
	list := c.pairWith(kiloraft(c))
	for _, b := range c.otherBinaries() {
		s := kiloraft(c.withBinary(b))
		s.name = b.name
		list = append(list, s)
	}
	return list
}

// regressionStores returns etcd, the other binaries, and the current build. By default it includes the last release.
func (c *config) regressionStores() []system {
	own, withRelease := *c, c.withRelease(true)
	own.release = &withRelease
	stores := own.allStores((*config).memberSystem)
	if i := slices.IndexFunc(stores, func(s system) bool { return s.name == kiloraftName }); i >= 0 {
		stores = slices.Concat(stores[:i], stores[i+1:], stores[i:i+1])
	}
	return stores
}

// allSystems is allStores for each number of -shards. Those that are compared follow one another.
func (c *config) allSystems() (list []system) {
	if slices.Contains(c.stores, "etcd") {
		list = append(list, c.etcdSystem())
	}
	for _, shards := range c.shards {
		if slices.Contains(c.stores, "kiloraft") {
			list = append(list, c.kiloraftSystem(shards))
		}
		for _, b := range c.otherBinaries() {
			s := c.withBinary(b).kiloraftSystem(shards)
			s.name = otherSystem(b.name, s.name)
			list = append(list, s)
		}
	}
	return list
}

func otherSystem(binary, system string) string { return binary + ", " + system }

// binariesTable compares Kiloraft with the other binaries, in the workloads and in guarded updates.
func (r *report) binariesTable() table {
	var rows namedFigures
	for _, f := range r.Figures {
		addRow := func(name string, value func(*load.Result) float64) {
			values := map[string][]float64{kiloraftName: f.values(value)}
			for _, binary := range r.Binaries {
				if other := r.find(f.Workload, f.Clients, otherSystem(binary, f.System)); other != nil {
					values[binary] = other.values(value)
				}
			}
			if len(values) > 1 {
				name = fmt.Sprintf("%s, %s clients, %s: %s", f.Workload, words.Count(f.Clients), f.System, name)
				rows = append(rows, namedFigure{name, values})
			}
		}
		addRow("per second", func(r *load.Result) float64 { return r.OpsPerSec })
		addRow("p99, ms", func(r *load.Result) float64 { return r.P99Millis })
		addRow("servers' CPU, µs", func(r *load.Result) float64 { return r.ServerMicros })
	}
	return rows.ratios("beside other binaries")
}
