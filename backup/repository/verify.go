package repository

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// problemsMax bounds the problems that a Report lists.
	problemsMax = 1000

	// A chain with a timestamp younger than activeFor may have uploads under way. They get settleTime to close its holes.
	activeFor  = 30 * time.Second
	settleTime = 3 * time.Second
)

// VerifyOptions say how a repository is verified.
type VerifyOptions struct {
	// Deep also finds events that were never written. It applies the events to each full backup and compares the
	// result with the next one. Then it reads the newest revision of each window, as a restore would.
	Deep    bool
	TempDir string // as in ReadOptions
	// Progress, if it is not nil, is told how many bytes are done. The total is an estimate if Deep.
	Progress func(done, total int64)
}

// A Report is the result of Verify.
type Report struct {
	Files, Bytes int64 // that were read
	Windows      []Window
	// Problems are the first 1,000 in order of their files. The repository is sound if there is none.
	Problems     []DamageError
	MoreProblems int
	// Notes are sentences about what is no damage, like files that do not belong to the repository.
	Notes []string
	// Compared and Keys are set if Deep: how many full backups were compared with the one before, and how many
	// keys the newest revision has.
	Compared int
	Keys     int64
}

// Verify reads every file, and checks that none is missing. A backup may run meanwhile. Damage is in the Report; an
// error means that the repository could not be read. A repository with nothing restorable has a problem.
func (r *Repository) Verify(ctx context.Context, o VerifyOptions) (Report, error) {
	before, err := r.Survey(ctx)
	if err != nil {
		return Report{}, err
	}
	v := &verifier{VerifyOptions: o, problems: map[string]DamageError{}, needs: map[need]fileName{}, total: before.Bytes}
	if o.Deep {
		v.total += deepBytes(before)
	}
	v.report.Files, v.report.Bytes = 1, before.Bytes // Survey has read the header
	for _, c := range before.Chains {
		if err := v.readChain(ctx, c); err != nil {
			return Report{}, err
		}
	}

	// A listing is no snapshot. A file counts as missing only if a second one lacks it too, and still needs it.
	after, err := v.checkListing(ctx, before)
	if err == nil && o.Deep {
		err = v.compareAll(ctx, after)
	}
	if err != nil {
		return Report{}, err
	}
	v.advance(v.total)
	return v.finish(after), nil
}

type verifier struct {
	VerifyOptions
	report      Report
	problems    map[string]DamageError // by file, or by reason for a folder
	needs       map[need]fileName      // files that the first listing lacks, and an events file that names each
	vanished    []need                 // files that only the first listing has; they may have expired
	done, total int64
}

type need struct {
	chain ChainID
	name  fileName
}

func (v *verifier) advance(bytes int64) {
	if v.done = min(v.done+bytes, v.total); v.Progress != nil {
		v.Progress(v.done, v.total)
	}
}

// note records an error that lies in a file, and returns any other.
func (v *verifier) note(file string, err error) error {
	if !isUnreadable(err) {
		return err
	}
	problem := DamageError{File: file, Reason: err.Error()}
	if damage, ok := errors.AsType[*DamageError](err); ok {
		problem = *damage
	}
	v.add(problem)
	return nil
}

func (v *verifier) add(problem DamageError) {
	key := problem.File
	if _, path, _ := strings.Cut(problem.File, "/"); parseName(path) == nil {
		key += "/" + problem.Reason
	}
	if _, known := v.problems[key]; known {
		return
	}
	if len(v.problems) == problemsMax {
		v.report.MoreProblems++
		return
	}
	v.problems[key] = problem
}

func (v *verifier) readChain(ctx context.Context, c *Chain) error {
	for file := range c.prefetch(ctx, c.files()) {
		named, err := c.checkFile(file)
		if isMissing(err) {
			v.vanished = append(v.vanished, need{c.ID, file.name})
		} else if err := v.note(file.path, err); err != nil {
			return err
		}
		for _, name := range named {
			if !c.has(name) {
				v.needs[need{c.ID, name}] = file.name
			}
		}
		v.report.Files++
		v.advance(file.size)
	}
	return nil
}

// checkFile decodes a file of any kind. Of an events file it returns the files that it names.
func (c *Chain) checkFile(file fetchedFile) (named []fileName, err error) {
	if file.err != nil {
		return nil, file.err
	}
	switch name := file.name.(type) {
	case eventsName:
		var f eventsFile
		f, err = openFetched(c, file, decodeEvents)
		named = f.witnessed
		for _, overflow := range f.overflow {
			named = append(named, overflow)
		}
	case overflowName:
		_, err = openFetched(c, file, decodeOverflow)
	case rangeName:
		_, err = openFetched(c, file, decodeRange)
	case manifestName:
		_, err = openFetched(c, file, decodeManifest)
	case expiryName, setbackName:
		_, err = openFetched(c, file, decodeMark)
	case stateName:
		err = new(State).openSection(c, name, file.content)
	}
	return named, err
}

// checkListing surveys the repository again, and reports what is missing of all that was there before.
func (v *verifier) checkListing(ctx context.Context, before *Survey) (*Survey, error) {
	if slices.ContainsFunc(before.Chains, (*Chain).mayBeUploading) {
		select {
		case <-time.After(settleTime):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	after, err := before.repository.Survey(ctx)
	if err != nil {
		return nil, err
	}
	for _, c := range after.Chains {
		if earlier := before.Chain(c.ID); earlier != nil {
			v.checkFullBackups(c, earlier)
			v.checkGaps(c, earlier)
		}
	}
	for n, namedBy := range v.needs {
		if c := after.Chain(n.chain); c != nil && c.has(namedBy) && !c.has(n.name) && !c.hasExpired(n.name) {
			v.add(*missing(fullName(c.ID, n.name)))
		}
	}
	for _, n := range v.vanished {
		if c := after.Chain(n.chain); c != nil && c.has(n.name) {
			v.add(*missing(fullName(c.ID, n.name)))
		}
	}
	return after, nil
}

func (c *Chain) mayBeUploading() bool {
	return (len(c.stretches) > 1 || c.newestProblem() != nil) && time.Since(c.lastActive.asTime()).Abs() < activeFor
}

func (v *verifier) checkFullBackups(c, earlier *Chain) {
	for _, f := range c.FullBackups {
		if f.Problem == nil || !earlier.has(f.name) {
			continue
		}
		manifest := fullName(c.ID, f.name)
		_ = v.note(manifest, f.Problem) // each of these errors is nil or lies in a file
		_ = v.note(manifest, c.checkNeeds(f))
		for _, r := range f.ranges {
			_ = v.note(manifest, c.checkListed(f.Start, r))
		}
	}
}

// checkGaps ignores gaps below the oldest full backup, where no restore reads.
func (v *verifier) checkGaps(c, earlier *Chain) {
	if len(c.FullBackups) == 0 {
		return
	}
	for i := 1; i < len(c.stretches); i++ {
		if end := c.stretches[i].after; end > c.FullBackups[0].Start && end <= earlier.highest {
			v.add(*c.gapBefore(i))
		}
	}
}

func (v *verifier) finish(s *Survey) Report {
	r := v.report
	r.Windows = s.Windows()
	if len(r.Windows) == 0 && len(v.problems) == 0 {
		v.add(DamageError{File: headerName, Reason: "nothing is restorable: there is no complete full backup"})
	}
	r.Problems = slices.SortedFunc(maps.Values(v.problems), func(a, b DamageError) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Reason, b.Reason))
	})
	for _, c := range s.Chains {
		if len(c.FullBackups) == 0 && !c.hasExpiredWhole() {
			r.Notes = append(r.Notes, fmt.Sprintf("chain %s has no complete full backup", c.ID))
		}
	}
	for _, name := range s.strays {
		r.Notes = append(r.Notes, fmt.Sprintf("%q is not a backup file and is ignored", name))
	}
	return r
}
