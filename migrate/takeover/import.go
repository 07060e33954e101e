package takeover

import (
	"context"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
)

// ReadLog is etcdimport.Snapshot.ReadLog. One member cannot tell whether the end of its log was committed, so that
// counts too.
func ReadLog(ctx context.Context, db *etcdsnapshot.Reader, snapDir, walDir string) (etcdimport.Log, error) {
	if walDir == "" || len(datadir.Logs(walDir)) == 0 {
		return etcdimport.Log{}, etcdimport.ErrNoLog
	}
	f := &Files{db: db}
	if _, err := f.readLog(snapDir, walDir); err != nil {
		return etcdimport.Log{}, err
	}
	if f.wal.member == 0 { // each file begins with it
		return etcdimport.Log{}, etcdimport.ErrNoLog
	}
	f.LastWrite = 0 // so far only of a change of the members, which are not imported
	users, err := db.Auth()
	if err == nil {
		err = f.checkTail(ctx, users)
	}
	return etcdimport.Log{HasWrites: f.LastWrite != 0, HasV2Keys: f.HasV2Keys}, err
}
