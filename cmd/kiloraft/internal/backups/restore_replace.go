package backups

import (
	"context"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/backup/restore"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/words"
)

// replaceRecord is the JSON output of `restore --replace`.
type replaceRecord struct {
	restoreRecord
	Written       int64    `json:"written"` // were absent
	Changed       int64    `json:"changed"` // had another value or lease
	Deleted       int64    `json:"deleted"` // are not in the backup
	LeasesGranted int      `json:"leases_granted"`
	LeasesRevoked int      `json:"leases_revoked"`
	UserChanges   int      `json:"user_changes"` // of users, roles and their rights
	Settings      int      `json:"settings_changed"`
	Limits        int      `json:"limits_changed"`
	AuthEnabled   bool     `json:"auth_enabled"`
	DroppedPins   []string `json:"dropped_pins"` // the commands that would set them
}

// replace restores everything by puts.
func (r *restoreRun) replace(ctx context.Context, config restore.Config) error {
	m := r.showProgress(&config)
	options := restore.ReplaceOptions{EverythingOptions: r.everythingOptions(), Auth: r.auth, Login: r.login}
	if !r.yes {
		options.Confirm = func(found restore.ReplaceResult) error { return r.confirm(ctx, m, found) }
	}
	result, err := restore.Replace(ctx, config, options)
	m.Stop()
	switch {
	case result.Loaded != nil:
		return r.printEverything(*result.Loaded, err)
	case err != nil:
		return r.explainUnfinished(err, result.TargetChanged, result.Command)
	}
	record := replaceRecord{r.record(result.Point, result.Keys, result.Bytes),
		result.Written, result.Changed, result.Deleted, result.Granted, result.Revoked,
		result.UserChanges, result.Settings, result.Limits, result.AuthEnabled, pinCommands(result.DroppedPins)}
	text := fmt.Sprintf("restored revision %d, with %s\n", result.Revision, words.Plural(result.Keys, "key"))
	if record.DryRun {
		text = fmt.Sprintf("would restore %s, with %s\n", pointText(result.Point), words.Plural(result.Keys, "key"))
	}
	text += changesText(result)
	if result.Written+result.Changed+result.Deleted == 0 && !result.Resumed {
		text += "no key differs from that revision; to undo a mistake, pass a --time or --revision from before it\n"
	}
	if record.DryRun {
		text += "nothing was changed\n"
	}
	return r.PrintText(record, text)
}

func changesText(r restore.ReplaceResult) string {
	authentication := "off"
	if r.AuthEnabled {
		authentication = "on"
	}
	return fmt.Sprintf("  keys      %s written, %s changed, %s deleted\n",
		words.Count(r.Written), words.Count(r.Changed), words.Count(r.Deleted)) +
		fmt.Sprintf("  leases    %s granted, %s revoked\n", words.Count(r.Granted), words.Count(r.Revoked)) +
		fmt.Sprintf("  users     %s, authentication %s\n", words.Plural(r.UserChanges, "change"), authentication) +
		fmt.Sprintf("  settings  %d changed\n  limits    %s changed\n", r.Settings, words.Count(r.Limits))
}

func (r *restoreRun) confirm(ctx context.Context, m *cli.Meter, found restore.ReplaceResult) error {
	defer m.Hide()()
	fmt.Fprintf(r.Stderr, "This will replace the entire contents of the cluster with %s.\nPlanned changes:\n%s",
		pointText(found.Point), changesText(found))
	if !r.Confirmed(ctx, "replace", "to continue") {
		return errors.New("nothing was done: it was not confirmed; in a script, pass --yes")
	}
	return nil
}
