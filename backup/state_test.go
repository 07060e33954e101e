package backup

import (
	"testing"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/shard"
)

func TestMergeIsNoRecovery(t *testing.T) {
	const jump = shard.RecoveryJump
	at := func(start string, confVersion uint64) repository.Shard {
		return repository.Shard{Start: []byte(start), ConfVersion: confVersion}
	}
	earlier := repository.Shards{at("", 3), at("g", 2*jump), at("p", 5)}
	for name, c := range map[string]struct {
		later     repository.Shards
		recovered bool
	}{
		"merged with a shard that was recovered long ago": {repository.Shards{at("", 2*jump+3), at("p", 5)}, false},
		"all merged":                          {repository.Shards{at("", 2*jump+6)}, false},
		"split":                               {repository.Shards{at("", 3), at("g", 2*jump), at("k", 2*jump), at("p", 5)}, false},
		"merged and split again":              {repository.Shards{at("", 2*jump+3), at("g", 2*jump+3), at("p", 5)}, false},
		"spread over all":                     {repository.Shards{at("", 2*jump+6), at("c", 2*jump+6), at("g", 2*jump+6), at("x", 2*jump+6)}, false},
		"recovered after it has spread":       {repository.Shards{at("", 6*jump+3), at("g", 2*jump+3), at("p", 5)}, true},
		"recovered beside a higher one":       {repository.Shards{at("", 3), at("g", 8*jump), at("p", 4*jump+5)}, true},
		"recovered to the value of a far one": {repository.Shards{at("", 3), at("g", 2*jump), at("p", 5), at("x", 2*jump+5)}, true},
		"recovered beside such a one":         {repository.Shards{at("", 4*jump+3), at("g", 2*jump), at("p", 5)}, true},
		"recovered again, then merged":        {repository.Shards{at("", 4*jump+3), at("p", 5)}, true},
	} {
		if _, found := findRecovered(earlier, c.later); found != c.recovered {
			t.Errorf("%s: a recovery is found: %t", name, found)
		}
	}
}
