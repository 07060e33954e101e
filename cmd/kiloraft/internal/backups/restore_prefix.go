package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/kiloraft/kiloraft/backup/restore"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

// prefixRecord is the JSON output of `restore --prefix`. Its counts add up to the keys.
type prefixRecord struct {
	restoreRecord
	Written    int64 `json:"written"`   // were absent
	Replaced   int64 `json:"replaced"`  // had another value
	Unchanged  int64 `json:"unchanged"` // had the same value
	Kept       int64 `json:"kept"`      // have another value, and keep it
	LeaseEnded int64 `json:"lease_ended"`
}

func (r *restoreRun) restorePrefix(ctx context.Context, config restore.Config) error {
	m := r.showProgress(&config)
	result, err := restore.Prefix(ctx, config, r.prefix)
	m.Stop()
	if err != nil {
		return r.explainUnfinished(err, result.TargetChanged, result.Command)
	}
	if result.Keys == 0 {
		return cli.NotFoundf("nothing to restore: no key has the prefix %s at %s; check the prefix, and to undo a "+
			"delete, pass a --time or --revision from before it", quoted(r.prefix.Prefix), pointText(result.Point))
	}
	record := prefixRecord{r.record(result.Point, result.Keys, result.Bytes), result.Written, result.Replaced, result.Unchanged, result.Kept, result.LeaseEnded}
	err = r.Print(record, func(w io.Writer) error { return r.writePrefixResult(w, record, result.Point) })
	if err == nil && result.SkippedAll() && !record.DryRun { // a dry run also serves to check a backup
		return r.explainSkipped(record)
	}
	return err
}

// explainSkipped fails a restore that has skipped every key which differs from the backup.
func (r *restoreRun) explainSkipped(p prefixRecord) error {
	var steps []string
	switch {
	case p.Kept > 0 && r.prefix.Overwrite:
		steps = append(steps, "stop the clients that write these keys")
	case p.Kept > 0:
		steps = append(steps, "pass --overwrite to replace existing values")
	}
	if p.LeaseEnded > 0 {
		steps = append(steps, "pass --drop-ended-leases to restore keys without their leases")
	}
	return fmt.Errorf("no key was restored, and the cluster still differs from the backup in %s; %s",
		words.Plural(p.Kept+p.LeaseEnded, "key"), strings.Join(steps, ", and "))
}

// explainUnfinished adds the next step to the error of a restore by puts. command continues it.
func (r *restoreRun) explainUnfinished(err error, changed bool, command string) error {
	other, refused := errors.AsType[*restore.UnfinishedError](err)
	switch {
	case refused:
		return fmt.Errorf("%w; to cancel it, run `%s`", err, r.cancelLine(other.Target))
	case errors.Is(err, restore.ErrCannotResume):
		return fmt.Errorf("%w; to cancel it, run `%s`", err, r.cancelLine(r.written()))
	case changed:
		return fmt.Errorf("%w; the keys may be only partly restored; to resume, run `%s`",
			r.from.explain(err), command)
	}
	return r.from.explain(err)
}

// cancelLine returns the command that forgets the restore of a prefix.
func (r *restoreRun) cancelLine(written []byte) cli.CommandLine {
	line := cli.CommandLine{"restore", "--cancel"}
	if len(written) == 0 {
		return r.connecting(line.WithSwitch("replace", true))
	}
	return r.connecting(line.With("prefix", shard.FormatUserKey(written)))
}

// written returns the prefix of the keys that the command writes, or nil if it has none.
func (r *restoreRun) written() []byte {
	switch {
	case r.replaces:
		return []byte{}
	case r.prefix.As != nil:
		return r.prefix.As
	}
	return r.prefix.Prefix
}

func (r *restoreRun) writePrefixResult(w io.Writer, p prefixRecord, point restore.Point) error {
	if p.Unchanged == p.Keys {
		_, err := fmt.Fprintf(w, "nothing to restore: the cluster already has the %s with the prefix %s as of %s\n"+
			"to undo a mistake, pass a --time or --revision from before it\n",
			words.Plural(p.Keys, "key"), quoted(r.prefix.Prefix), pointText(point))
		return err
	}
	verb, create, overwrite, skip, as := "restored", "created", "overwrote", "skipped", ""
	if p.DryRun {
		verb, create, overwrite, skip = "would restore", "would create", "would overwrite", "would skip"
	}
	if r.prefix.As != nil {
		as = " as " + quoted(r.prefix.As)
	}
	text := fmt.Sprintf("%s %s of %s with the prefix %s%s, from revision %d\n",
		verb, words.Count(p.Written+p.Replaced), words.Plural(p.Keys, "key"), quoted(r.prefix.Prefix), as, p.Revision)
	for _, line := range []struct {
		verb, noun, reason string
		keys               int64
	}{
		{create, "missing key", "", p.Written},
		{overwrite, "key", " with a different value", p.Replaced},
		{skip, "key", " with the same value in the cluster", p.Unchanged},
		{skip, "key", " with a different value in the cluster; pass --overwrite to replace existing values", p.Kept},
		{skip, "key", " whose lease does not exist in the cluster", p.LeaseEnded},
	} {
		if line.keys > 0 {
			text += fmt.Sprintf("  %s %s%s\n", line.verb, words.Plural(line.keys, line.noun), line.reason)
		}
	}
	if p.DryRun {
		text += "nothing was changed\n"
	}
	_, err := io.WriteString(w, text)
	return err
}

func quoted(key []byte) string { return `"` + shard.AbbreviateUserKey(key, 100) + `"` }

func keysText(prefix []byte) string {
	if len(prefix) == 0 {
		return "all keys"
	}
	return quoted(prefix)
}

// cancelRecord is the JSON output of `restore --cancel`.
type cancelRecord struct {
	Cancelled []string `json:"cancelled"` // the prefixes that were being written
}

func (r *restoreRun) cancelPrefixes(ctx context.Context, t bulkload.Target) error {
	written := r.written()
	t.Patience = r.Global.Timeout
	cancelled, err := restore.Cancel(ctx, t, written)
	if err != nil {
		return err
	}
	record := cancelRecord{output.ConvertAll(cancelled, func(u restore.Unfinished) string { return shard.FormatUserKey(u.Target) })}
	text := ""
	for _, u := range cancelled {
		text += fmt.Sprintf("cancelled the restore of %s from %s; keys already written are kept\n",
			keysText(u.Target), u.Description)
	}
	if len(cancelled) > 0 {
		return r.PrintText(record, text)
	}
	switch load, err := bulkload.ReadRecord(ctx, t); {
	case err != nil:
		return err
	case load != nil && !load.Finished:
		return fmt.Errorf("--cancel applies only to a restore with --prefix or --replace: %w",
			&bulkload.OtherLoadError{Record: *load})
	case written != nil:
		return r.PrintLine(record, "there is no unfinished restore of %s", keysText(written))
	}
	return r.PrintLine(record, "there is no unfinished restore")
}
