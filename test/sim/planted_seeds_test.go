//go:build planted

package sim

import (
	"cmp"
	_ "embed"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
)

// The search for a planted bug begins with the seed that has found it before. That saves the seeds in between. A change of the
// product shifts all runs, but a seed keeps its faults, nodes and workload, and so it stays a likely one. If it finds nothing, the
// search goes on from the first seed.

//go:embed testdata/planted_seeds.txt
var plantedSeedsFile string

var rememberFlag = flag.String("sim.remember", "", "write the seeds that find the planted bugs to this file")

// rememberedSeeds has a seed for some rows of plantedBugs, by rowName.
type rememberedSeeds map[string]uint64

// rowName returns a name for a row of plantedBugs that does not depend on its place.
func rowName(i int) string {
	p := &plantedBugs[i]
	return strings.TrimSpace(fmt.Sprintf("%s: %s %s", p.bug, p.invariant, p.scenario))
}

func readRememberedSeeds() rememberedSeeds {
	seeds := make(rememberedSeeds)
	for line := range strings.Lines(plantedSeedsFile) {
		number, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		if seed, err := strconv.ParseUint(number, 10, 64); err == nil {
			seeds[name] = seed
		}
	}
	return seeds
}

// order returns the seeds to try for a row of plantedBugs.
func (r rememberedSeeds) order(i int) (seeds []uint64) {
	remembered, known := r[rowName(i)]
	if known {
		seeds = append(seeds, remembered)
	}
	for n := range plantedBugs[i].seeds {
		if firstSeed+n != remembered {
			seeds = append(seeds, firstSeed+n)
		}
	}
	return seeds
}

// write writes the file with the seeds that were found, by row. Rows that were not found keep their seeds.
func (r rememberedSeeds) write(path string, found map[int]uint64) error {
	next := make(rememberedSeeds)
	for i := range plantedBugs {
		if seed := cmp.Or(found[i], r[rowName(i)]); seed > firstSeed {
			next[rowName(i)] = seed
		}
	}
	text, _, _ := strings.Cut(plantedSeedsFile, "\n")
	for _, name := range slices.Sorted(maps.Keys(next)) {
		text += fmt.Sprintf("\n%d %s", next[name], name)
	}
	return os.WriteFile(path, []byte(text+"\n"), 0o644)
}
