package repository

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/shard"
)

// straysMax bounds the names of other files that a Survey keeps.
const straysMax = 100

// A Survey is what a repository had at one moment. It takes about 40 bytes for each file. It is not changed,
// and so is safe for concurrent use.
type Survey struct {
	Chains []*Chain // the newest is last
	Files  int64
	Bytes  int64

	repository *Repository
	histories  []history
	ids        []ChainID // of all chains, also those that a skim leaves out
	hidden     []*Chain  // of other clusters
	strays     []string  // the first files with names that no writer makes
}

// Survey lists the repository. It reads the manifests, and for each window the file with its first timestamp.
// Damage is no error here: it narrows the windows.
func (r *Repository) Survey(ctx context.Context) (*Survey, error) {
	if err := r.Check(ctx); err != nil {
		return nil, err
	}
	s := &Survey{repository: r}
	for file, err := range r.location.List(ctx, "") {
		if err != nil {
			return nil, err
		}
		s.add(file)
	}
	for _, c := range s.Chains {
		if err := c.analyze(ctx); err != nil {
			return nil, err
		}
	}
	sortChains(s.Chains)
	var err error
	if s.histories, err = r.readHeirs(ctx); err != nil {
		return nil, err
	}
	s.divide()
	return s, nil
}

// add relies on the order of the listing.
func (s *Survey) add(file location.File) {
	if file.Name != headerName && file.Name != headerCopyName && !strings.HasPrefix(file.Name, heirsFolder) {
		folder, path, _ := strings.Cut(file.Name, "/")
		name := parseName(path)
		isKnown := len(s.Chains) > 0 && s.Chains[len(s.Chains)-1].ID == ChainID(folder)
		if name == nil || !isKnown && !chainPattern.MatchString(folder) {
			if len(s.strays) < straysMax && !isClutter(file.Name) && !strings.HasPrefix(file.Name, ProbePrefix) {
				s.strays = append(s.strays, file.Name)
			}
			return
		}
		if !isKnown {
			s.Chains = append(s.Chains, newChain(s.repository, ChainID(folder)))
			s.ids = append(s.ids, ChainID(folder))
		}
		s.Chains[len(s.Chains)-1].add(name, file.Size)
	}
	s.Files++
	s.Bytes += file.Size
}

// sortChains takes chains in the order of their numbers, and moves the newest to the end.
//
// No single measure tells which is newer. Revisions go back when a cluster returns from disk images. Clocks
// are set back. And a chain with a lower number goes on while a single backup is taken beside it. So the higher
// number wins, unless revisions and times both say otherwise.
func sortChains(chains []*Chain) {
	for i := 1; i < len(chains); i++ {
		for j := i; j > 0 && chains[j-1].outlasts(chains[j]); j-- {
			chains[j-1], chains[j] = chains[j], chains[j-1]
		}
	}
}

func (c *Chain) outlasts(o *Chain) bool { return c.highest >= o.highest && c.lastActive > o.lastActive }

// Chain returns a chain, or nil.
func (s *Survey) Chain(id ChainID) *Chain {
	if i := slices.IndexFunc(s.Chains, func(c *Chain) bool { return c.ID == id }); i >= 0 {
		return s.Chains[i]
	}
	return nil
}

// Windows returns the windows of all chains. The newest is last.
func (s *Survey) Windows() (windows []Window) {
	for _, c := range s.Chains {
		windows = append(windows, c.Windows...)
	}
	return windows
}

// highestRevision returns the highest revision that a file names, restorable or not, and the end of its chain.
func (s *Survey) highestRevision() (highest shard.Revision, at time.Time) {
	for _, c := range slices.Concat(s.hidden, s.Chains) {
		if c.highest >= highest {
			highest, at = c.highest, c.lastActive.asTime()
		}
	}
	return highest, at
}
