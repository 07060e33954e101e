package main

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/kiloraft/kiloraft/test/compare/load"
)

// kiloraftName is the heading of a Kiloraft as `kiloraft init` creates it, which splits by itself.
const kiloraftName = "Kiloraft"

// namedFigure is a row of a table with a column for each system.
type namedFigure struct {
	Name   string               `json:"name"`
	Values map[string][]float64 `json:"values"` // of each round, by system
}

// namedFigures are the rows of a table, in the order in which they were first measured.
type namedFigures []namedFigure

// notMeasured gives a figure its row, with a dash.
var notMeasured = math.NaN()

// note adds a round of a figure. Tables show the median.
func (list *namedFigures) note(system, name string, value float64) {
	i := slices.IndexFunc(*list, func(f namedFigure) bool { return f.Name == name })
	if i < 0 {
		i, *list = len(*list), append(*list, namedFigure{name, map[string][]float64{}})
	}
	f := (*list)[i]
	if !math.IsNaN(value) {
		f.Values[system] = append(f.Values[system], value)
	}
	logf("%-10s  %s: %s", system, name, numberText(value))
}

// sideBySide returns a table of etcd and Kiloraft.
func (list namedFigures) sideBySide(title string) [][]string {
	rows := [][]string{{title, etcdSystem, kiloraftName, "ratio"}}
	for _, f := range list {
		etcd, kiloraft := median(f.Values[etcdSystem]), median(f.Values[kiloraftName])
		rows = append(rows, []string{f.Name, numberText(etcd), numberText(kiloraft), fineRatioText(kiloraft / etcd)})
	}
	return rows
}

// pair returns those of etcd and Kiloraft that -stores names.
func (c *config) pair() []system { return c.pairWith(c.plainKiloraft()) }

func (c *config) pairWith(kiloraft system) (list []system) {
	if slices.Contains(c.stores, "etcd") {
		list = append(list, c.etcdSystem())
	}
	if slices.Contains(c.stores, "kiloraft") {
		list = append(list, kiloraft)
	}
	return list
}

// plainKiloraft returns a Kiloraft as `kiloraft init` creates it, with -memory-mib.
func (c *config) plainKiloraft() system {
	s := c.kiloraftSystem(1, "--memory", strconv.Itoa(c.memoryMiB)+"MiB")
	s.name = kiloraftName
	return s
}

// defaultKiloraft returns a Kiloraft without any flag. It is ready when its newest cluster version is active.
func (c *config) defaultKiloraft() system {
	s := c.kiloraftSystem(1)
	start := s.start
	s.name = kiloraftName
	s.start = func(ctx context.Context, cluster *cluster, timeout time.Duration) error {
		if err := start(ctx, cluster, timeout); err != nil {
			return err
		}
		return cluster.waitUntil(ctx, timeout, cluster.hasNewestVersion)
	}
	return s
}

// notePeakMemory notes the most bytes that one node had resident.
func (c *config) notePeakMemory(list *namedFigures, s system, peak uint64) {
	mebibytes := float64(peak) / (1 << 20)
	list.note(s.name, "peak memory of a node, MiB", mebibytes)
	if s.name != etcdSystem {
		list.note(s.name, fmt.Sprintf("peak memory, to --memory %dMiB", c.memoryMiB), mebibytes/float64(c.memoryMiB))
	}
}

// checkSpace returns an error if the disk of temporary folders has no room for three copies of some data.
func checkSpace(part string, dataBytes uint64) error {
	// A node also has its logs, and the tables that compactions are replacing.
	need := clusterNodes * (dataBytes + dataBytes/5 + 512<<20)
	folder, free, err := load.TemporarySpace()
	if err != nil {
		return err
	}
	if free < need {
		return fmt.Errorf("the part %s needs %.1f GB in %s, and %.1f GB are free; make room, choose another disk with TMPDIR, or lower its size",
			part, float64(need)/1e9, folder, float64(free)/1e9)
	}
	logf("the part %s needs up to %.1f GB of the %.1f GB that are free in %s", part, float64(need)/1e9, float64(free)/1e9, folder)
	return nil
}
