package backups

import (
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/backup/restore"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

// explain adds the next step to an error, and gives a backup that does not exist its exit code.
func (l *locationFlags) explain(err error) error {
	if l.flag == "from" && errors.Is(err, repository.ErrNoRepository) {
		return cli.NotFoundf("%w; set --from to the --to of `kiloraft backup run`, and check that its disk is mounted",
			err)
	}
	if step := l.nextStep(err); step != "" {
		return fmt.Errorf("%w; %s", err, step)
	}
	return err
}

func (l *locationFlags) nextStep(err error) string {
	is := func(target error) bool { return errors.Is(err, target) }
	switch {
	case is(location.ErrNoCredentials):
		return "alternatively, pass --s3-credentials-file or --s3-instance-role"
	case is(repository.ErrNotEmpty):
		return "set --to to an empty directory or prefix"
	case is(repository.ErrForeign):
		return "pass a different --to; another cluster can write here only if it was restored from this backup"
	case is(repository.ErrUncertainUsers):
		return "nothing was changed; pass --last-saved-users for the users and roles from before these changes, " +
			"or --next-saved-users for those from after them, or choose another --time or --revision"
	case is(repository.ErrKeyMissing):
		return "pass --key-file"
	case is(repository.ErrWrongKey):
		return "pass the --key-file that the backup was created with"
	case is(repository.ErrNotEncrypted) && l.flag == "to":
		return "to start an encrypted backup, pass a new --to"
	case is(repository.ErrNotEncrypted):
		return "omit --key-file"
	case is(repository.ErrNewerFormat):
		return "use the binary that wrote it, or a later one"
	case is(repository.ErrTailLost):
		return "to restore without the later writes, pass that revision to --revision"
	case is(repository.ErrUncertainTime):
		return "choose one with --revision and --chain"
	case is(restore.ErrDistance):
		return "pass the correct timestamp to --time, and fix the clock that is wrong"
	case is(repository.ErrOutsideWindows):
		return fmt.Sprintf("run `%v` to see what is restorable", l.reading("backup", "list"))
	case is(repository.ErrDamaged) && l.flag == "to":
		return fmt.Sprintf("run `%v` to list all damage; if it persists, pass a different --to", l.reading("backup",
			"verify"))
	case is(repository.ErrDamaged) && l.cmd.Name() != "verify":
		return fmt.Sprintf("run `%v` to list all damage", l.reading("backup", "verify"))
	case is(repository.ErrNothingRestorable) && l.cmd.Name() == "restore":
		return "to see the progress of the first full backup, run `kiloraft status` on the backed-up cluster"
	case is(repository.ErrTempDir):
		return "set --temp-dir to a writable directory with enough space"
	case is(bulkload.ErrNotNew):
		return "pass --replace to overwrite the entire cluster, or --prefix to restore only some keys"
	case is(restore.ErrClientsWrite):
		return "stop the clients"
	case is(bulkload.ErrNoLogin):
		return "pass --user root with the password that it has in the backup"
	case is(restore.ErrUnprotected):
		return "to accept that every client can read them, pass --allow-unprotected"
	case is(bulkload.ErrPins):
		return "to let any node store these keys, as in a test cluster, pass --skip-pins"
	case is(bulkload.ErrClock):
		return "correct the clock, or pass a --min-revision above any that clients have seen"
	}
	return ""
}
