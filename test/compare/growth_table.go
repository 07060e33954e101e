package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
)

// The figures of the part growth.
const (
	growthReady         = "from the start after kill -9 to readiness, s"
	growthFirstPage     = "from the start to the first page, s"
	growthPageWait      = "from readiness to the first page, s"
	growthStartBytes    = "read until the first page, MiB"
	growthGetBytes      = "read for a random get, KiB"
	growthWarmGetBytes  = "read for a warm get, also from the page cache, KiB"
	growthPageBytes     = "read for a page of 500, KiB"
	growthPageCPU       = "CPU for a page of 500, ms"
	growthUpdateCPU     = "CPU for a guarded update, µs"
	growthMemory        = "peak resident memory, MiB"
	growthIdleTime      = "idle after a restart, s"
	growthIdleCPU       = "CPU while idle, s"
	growthIdleBytes     = "read while idle, MiB"
	growthDisk          = "on disk, MiB"
	growthShards        = "shards"
	growthTables        = "tables"
	growthBlobs         = "blob files"
	growthDescriptors   = "open descriptors after the gets"
	growthFillRate      = "fill, keys/s"
	growthFillCPU       = "fill, CPU per key, µs"
	growthAmplification = "fill, bytes written per byte"
)

type growthRow struct {
	name     string
	ratioMax float64 // of Kiloraft's largest store to the next smaller one; 0: none
	valueMax float64 // of the largest store; 0: none
}

var growthRows = []growthRow{
	{name: growthReady},
	{name: growthFirstPage, ratioMax: 2},
	{name: growthPageWait, valueMax: 5},
	{name: growthStartBytes},
	{name: growthGetBytes, ratioMax: 3},
	{name: growthWarmGetBytes, ratioMax: 3},
	{name: growthPageBytes, ratioMax: 3},
	{name: growthPageCPU},
	{name: growthUpdateCPU, ratioMax: 1.5},
	{name: growthMemory, ratioMax: 1.25},
	{name: growthIdleTime},
	{name: growthIdleCPU, ratioMax: 2},
	{name: growthIdleBytes, ratioMax: 2},
	{name: growthDisk}, {name: growthShards}, {name: growthTables}, {name: growthBlobs}, {name: growthDescriptors},
	{name: growthFillRate}, {name: growthFillCPU}, {name: growthAmplification},
}

const growthResultFile = "results.json"

// growthResult is kept beside each store.
type growthResult struct {
	System  string               `json:"system"`
	Keys    int                  `json:"keys"`
	Figures map[string][]float64 `json:"figures"` // the rounds of the last run that has measured each

	Filled      int           `json:"filled"` // keys so far
	FillTime    time.Duration `json:"fill_ns"`
	FillCPU     time.Duration `json:"fill_cpu_ns"`
	FillWritten uint64        `json:"fill_written_bytes"`
}

func (g *growthResult) heading() string { return g.System + ", " + words.Count(g.Keys) }

func (g *growthResult) read(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, g); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func (g *growthResult) save(dir string) error {
	text, err := json.MarshalIndent(g, "", "  ")
	if err != nil {
		return err
	}
	path := filepath.Join(dir, growthResultFile)
	if err := os.WriteFile(path+".new", text, 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// readGrowthResults returns those of all stores in a folder: etcd's and then Kiloraft's, by size.
func readGrowthResults(folder string) ([]growthResult, error) {
	names, err := fs.Glob(os.DirFS(folder), "*/"+growthResultFile)
	results := make([]growthResult, len(names))
	for i, name := range names {
		err = cmp.Or(err, results[i].read(filepath.Join(folder, name)))
	}
	slices.SortFunc(results, func(a, b growthResult) int {
		return cmp.Or(cmp.Compare(b.System, a.System), a.Keys-b.Keys)
	})
	return slices.DeleteFunc(results, func(g growthResult) bool { return len(g.Figures) == 0 }), err
}

func (r *report) growthTable() table {
	rows := table{{"growth, by keys"}}
	if len(r.Growth) == 0 {
		return rows
	}
	var smaller, largest growthResult
	for _, g := range r.Growth {
		rows[0] = append(rows[0], g.heading())
		if g.System == kiloraftName {
			smaller, largest = largest, g
		}
	}
	rows[0] = append(rows[0], "ratio of the last two", "at most")
	for _, row := range growthRows {
		cells := []string{row.name}
		for _, g := range r.Growth {
			cells = append(cells, strings.TrimSuffix(numberText(median(g.Figures[row.name])), ".0"))
		}
		value := median(largest.Figures[row.name])
		ratio := value / median(smaller.Figures[row.name])
		rows = append(rows, append(cells, fineRatioText(ratio), row.boundText(value, ratio)))
	}
	return rows
}

func (row growthRow) boundText(value, ratio float64) string {
	switch {
	case row.ratioMax > 0 && ratio > row.ratioMax:
		return fmt.Sprintf("MISSED: %g×", row.ratioMax)
	case row.ratioMax > 0:
		return fmt.Sprintf("%g×", row.ratioMax)
	case row.valueMax > 0 && value > row.valueMax:
		return fmt.Sprintf("MISSED: %g", row.valueMax)
	case row.valueMax > 0:
		return fmt.Sprint(row.valueMax)
	}
	return ""
}
