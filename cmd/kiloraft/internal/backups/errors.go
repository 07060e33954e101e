package backups

import (
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/backup"
	"github.com/kiloraft/kiloraft/internal/backup/location"
	"github.com/kiloraft/kiloraft/internal/backup/repository"
	"github.com/kiloraft/kiloraft/internal/backup/restore"
	"github.com/kiloraft/kiloraft/internal/bulkload"
)

// explain adds the next step to an error, and gives a backup that does not exist its exit code.
func (l *locationFlags) explain(err error) error {
	if l.flag == "from" && errors.Is(err, repository.ErrNoRepository) {
		return cli.NotFoundf("%w; --from is the --to of `kiloraft backup run`, and its disk must be mounted", err)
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
		return "there are also --s3-credentials-file and --s3-instance-role"
	case is(repository.ErrNotEmpty):
		return "give --to an empty folder or prefix"
	case is(repository.ErrForeign):
		return "give another --to; only a cluster that was restored from this backup may write here"
	case is(repository.ErrRivals):
		return "choose one with --chain"
	case is(repository.ErrKeyMissing):
		return "give --key-file"
	case is(repository.ErrWrongKey):
		return "give the --key-file with which the backup was begun"
	case is(repository.ErrNotEncrypted) && l.flag == "to":
		return "an encrypted backup needs a new --to"
	case is(repository.ErrNotEncrypted):
		return "leave --key-file out"
	case is(repository.ErrNewerFormat):
		return "use the binary that wrote it, or a later one"
	case is(repository.ErrTailLost):
		return "to do without the rest, give that as --revision"
	case is(repository.ErrUncertainTime):
		return "give the one that you mean as --revision, with its --chain"
	case is(restore.ErrDistance):
		return "give --time the one that is right, and set the other clock"
	case is(repository.ErrOutsideWindows):
		return fmt.Sprintf("`%v` shows all", l.reading("backup", "list"))
	case is(repository.ErrDamaged) && l.flag == "to":
		return fmt.Sprintf("`%v` lists all damage; if it lasts, give another --to", l.reading("backup", "verify"))
	case is(repository.ErrDamaged) && l.cmd.Name() != "verify":
		return fmt.Sprintf("`%v` lists all damage", l.reading("backup", "verify"))
	case is(repository.ErrNothingRestorable) && l.cmd.Name() == "restore":
		return "`kiloraft status` of the backup's cluster shows how far its first full backup is"
	case is(repository.ErrTempDir):
		return "give --temp-dir a writable folder with enough space"
	case is(backup.ErrUsers):
		return "--skip-users makes a backup without them"
	case is(bulkload.ErrNotNew):
		return "--replace restores everything into a cluster that is in use, and --prefix restores keys into it"
	case is(restore.ErrClientsWrite):
		return "stop the clients"
	case is(restore.ErrNoUsers):
		return "run `kiloraft upgrade finalize`, or found the cluster with the --cluster-version of the backup's"
	case is(bulkload.ErrOldCluster):
		return "start its nodes with this binary; `kiloraft upgrade status` shows theirs"
	case is(bulkload.ErrClock):
		return "set the clock, or give a --min-revision above all that clients have seen"
	}
	return ""
}
