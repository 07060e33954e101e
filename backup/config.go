package backup

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
)

// DefaultKeep is the Config.Keep of 0.
const DefaultKeep = 7 * 24 * time.Hour

// Errors of Run besides those of the cluster, the location and repository.Create.
var (
	// ErrOtherLocation refuses a second continuous backup. Stop the first, or take a single one.
	ErrOtherLocation = errors.New("the cluster is backed up to another location")
	// ErrChainMissing refuses a location that lacks the files of the cluster's backup. Mount it, or stop that backup.
	ErrChainMissing = errors.New("the location lacks the backup that the cluster has recorded")
	// ErrRestoring refuses a single backup during a restore. A continuous one waits.
	ErrRestoring = errors.New("the cluster is being restored")
)

// Config configures a backup.
type Config struct {
	Client *client.Client
	// The services should turn to another node if one fails. Every call has a deadline, and may be repeated.
	Admin   pb.AdminClient
	Cluster pb.ClusterClient

	Location location.Location
	Key      *repository.Key // nil: no encryption
	Keep     time.Duration   // how far back every moment stays restorable; 0: DefaultKeep
	// Rate bounds the bytes of keys and values per second that a full backup reads; 0: no bound. Events are never held back.
	Rate int64

	Once      bool   // take one full backup in a chain of its own, and return
	SkipUsers bool   // with Once: leave out users and roles
	Owner     string // names the process for people, for instance by host and PID

	Log      *slog.Logger   // nil: slog.Default
	Progress func(Progress) // may be nil; is called for each page, one call at a time
	Tuning   Tuning

	now func() time.Time // the wall clock; tests replace it
}

// Tuning has the intervals and sizes that tests shorten. Zero fields take the defaults.
type Tuning struct {
	Interval       time.Duration // between timestamps, and files of events; 1 s
	IdleInterval   time.Duration // between files that have only timestamps; 20 s
	ListInterval   time.Duration // between listings of shards and leases, and partial manifests; 1 min
	FullInterval   time.Duration // between full backups; a day, or Keep if that is shorter, but at least ListInterval
	Takeover       time.Duration // that a standby waits for a silent owner; 15 s
	Grace          time.Duration // that a shutdown waits for the last files, and then again for the cluster; 5 s
	FileBytes      int           // of keys and values at which a file ends; 8 MiB
	WatchBytes     int           // of events that wait in the watch; 16 MiB
	FullEventBytes int64         // of events below which no full backup begins early; 1 GiB
}

// Progress says how far a full backup has come.
type Progress struct {
	Keys, Bytes int64 // of keys and values
	TotalBytes  int64 // an estimate; never below Bytes
}

// Result describes what this process has backed up.
type Result struct {
	Chain    repository.ChainID
	Revision client.Revision // the newest that is restorable; 0: none
	Time     time.Time       // of Revision
	Keys     int64           // of the last full backup
	Bytes    int64           // of its keys and values
	Stopped  bool            // a continuous backup was ended by Admin.StopBackup
}

// complete checks the configuration and fills in the defaults.
func (c *Config) complete() error {
	switch {
	case c.Keep < 0 || c.Rate < 0:
		return errors.New("neither the time to keep backups nor their rate can be negative")
	case c.SkipUsers && !c.Once:
		return errors.New("only a single backup can leave out users and roles")
	}
	c.Keep, c.Log = cmp.Or(c.Keep, DefaultKeep), cmp.Or(c.Log, slog.Default())
	// The record's owner tells processes apart, also those with the same host and PID in containers.
	c.Owner = strings.TrimSpace(fmt.Sprintf("%.200s #%.8s", strings.ToValidUTF8(c.Owner, "?"), strings.ToLower(rand.Text())))
	if c.Progress == nil {
		c.Progress = func(Progress) {}
	}
	if c.now == nil {
		c.now = time.Now
	}
	t := &c.Tuning
	t.Interval = cmp.Or(t.Interval, time.Second)
	t.IdleInterval = cmp.Or(t.IdleInterval, 20*time.Second)
	t.ListInterval = cmp.Or(t.ListInterval, time.Minute)
	t.FullInterval = cmp.Or(t.FullInterval, min(24*time.Hour, max(c.Keep, t.ListInterval)))
	t.Takeover = cmp.Or(t.Takeover, 15*time.Second)
	t.Grace = cmp.Or(t.Grace, 5*time.Second)
	t.FileBytes = cmp.Or(t.FileBytes, 8<<20)
	t.WatchBytes = cmp.Or(t.WatchBytes, 16<<20)
	t.FullEventBytes = cmp.Or(t.FullEventBytes, 1<<30)
	return nil
}
