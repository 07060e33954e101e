package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/backup/restore"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// everythingRecord is the JSON output of `restore` without --prefix.
type everythingRecord struct {
	restoreRecord
	ClusterRevision shard.Revision `json:"cluster_revision"` // at which the cluster begins
	Leases          int            `json:"leases"`
	Users           int            `json:"users"`
	Roles           int            `json:"roles"`
	Limits          int            `json:"limits"`
	AuthEnabled     bool           `json:"auth_enabled"`
	AlreadyDone     bool           `json:"already_done"` // by an earlier run
	DroppedPins     []string       `json:"dropped_pins"` // the commands that would set them
}

func pinCommands(dropped []*pins.Pin) []string {
	return output.ConvertAll(dropped, (*pins.Pin).Command)
}

func (r *restoreRun) restoreEverything(ctx context.Context, config restore.Config) error {
	m := r.showProgress(&config)
	result, err := restore.Everything(ctx, config, r.everythingOptions())
	m.Stop()
	return r.printEverything(result, err)
}

func (r *restoreRun) everythingOptions() restore.EverythingOptions {
	o := restore.EverythingOptions{MinRevision: shard.Revision(r.minRevision)}
	switch {
	case r.lastSavedUsers:
		o.Users = repository.LastSaved
	case r.nextSavedUsers:
		o.Users = repository.NextSaved
	}
	return o
}

func (r *restoreRun) printEverything(result restore.Result, err error) error {
	switch {
	case errors.Is(err, restore.ErrCannotResume):
		return fmt.Errorf("%w; pass --replace with a --time or --revision that the backup covers", r.from.explain(err))
	case err != nil && result.TargetChanged:
		return fmt.Errorf("%w; the cluster is unavailable until this restore completes, or until you restore "+
			"another point with --replace; to resume, run `%s`", r.from.explain(err), result.Command)
	case err != nil:
		return r.explainUnfinished(err, false, "")
	}
	record := everythingRecord{restoreRecord: r.record(result.Point, result.Keys, result.Bytes), ClusterRevision: result.FirstRevision,
		Leases: result.Leases, Users: result.Users, Roles: result.Roles, Limits: result.Limits, AuthEnabled: result.AuthEnabled, AlreadyDone: result.AlreadyDone,
		DroppedPins: pinCommands(result.DroppedPins)}
	switch {
	case record.AlreadyDone:
		return r.PrintLine(record, "this cluster was already restored to %s; nothing was changed", pointText(result.Point))
	case record.DryRun:
		return r.PrintLine(record, "would restore %s\n%s (%s); %s%s\nnothing was changed",
			pointText(result.Point), words.Plural(record.Keys, "key"), words.Size(uint64(record.Bytes)), limitsText(record), usersText(record))
	}
	return r.PrintLine(record, "restored revision %d: %s\n%s; %s%s\nrestore complete; new revisions start above %d. "+
		"Restart the clients and the backup",
		record.Revision, amountText(record.Keys, record.Bytes, time.Since(r.started)), words.Plural(record.Leases, "lease"), limitsText(record), usersText(record), record.ClusterRevision)
}

func limitsText(r everythingRecord) string {
	if r.Limits == 0 {
		return ""
	}
	return words.Plural(r.Limits, "limit") + "; "
}

func usersText(r everythingRecord) string {
	state := "off"
	if r.AuthEnabled {
		state = "on"
	}
	return fmt.Sprintf("%s and %s, authentication is %s", words.Plural(r.Users, "user"), words.Plural(r.Roles, "role"), state)
}
