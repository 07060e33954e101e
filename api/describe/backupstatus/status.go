package backupstatus

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// alarmAge is the age above which a backup raises the alarm, and the silence after which a restore counts as abandoned.
	alarmAge = time.Minute
	// silenceMax is longer than a standby waits before it takes over.
	silenceMax = 20 * time.Second
)

// Condition is something about a backup or a restore that an operator should know.
type Condition struct {
	What  string
	Doing string // what happens automatically; may be empty
	Todo  string // what the operator can do; empty: nothing is wrong
}

func (c *Condition) String() string {
	text := c.What
	for _, more := range []string{c.Doing, c.Todo} {
		if more != "" {
			text += "; " + more
		}
	}
	return text
}

// Summary says in one line up to when the cluster can be restored.
func Summary(s *pb.BackupStatus) string {
	if s.Backup == nil {
		return "not configured; see `kiloraft backup run`"
	}
	text := restorable(s) + ", in " + printable(s.Backup.Location)
	if c := s.Backup.Copy; c != nil {
		text += "; full copy in progress: " + progress(c.BytesDone, c.BytesTotal)
	}
	if s.Backup.Trouble != "" && Alarm(s) == nil {
		text += "; last error: " + printable(s.Backup.Trouble)
	}
	return text
}

func restorable(s *pb.BackupStatus) string {
	b := s.Backup
	if b.RestorableUnixNanos == 0 {
		return "nothing is restorable yet"
	}
	return fmt.Sprintf("restorable up to %s (%s ago), revision %d",
		time.Unix(0, b.RestorableUnixNanos).UTC().Format(time.RFC3339), words.Elapsed(s.AgeSeconds), b.RestorableRevision)
}

// Alarm returns why the backup is too old, or nil if it is not, or there is none.
func Alarm(s *pb.BackupStatus) *Condition {
	b := s.GetBackup()
	if b == nil {
		return nil
	}
	failsFromStart := b.RestorableUnixNanos == 0 && b.Trouble != "" && since(s, b.BeganUnixNanos) > alarmAge
	if s.AgeSeconds <= alarmAge.Seconds() && !failsFromStart {
		return nil
	}
	c := &Condition{What: "the backup is behind: " + restorable(s), Todo: "check the log of `kiloraft backup run …` on " + printable(b.Owner)}
	var causes []string
	if silence := since(s, b.UpdatedUnixNanos); b.Owner == "" || silence > silenceMax {
		c.Todo = "start `kiloraft backup run …` again, or end the backup with `kiloraft backup stop`"
		if b.Owner == "" {
			causes = append(causes, fmt.Sprintf("its process was stopped %s ago", words.Elapsed(silence.Seconds())))
		} else {
			causes = append(causes, fmt.Sprintf("its process (%s) has not reported for %s", printable(b.Owner), words.Elapsed(silence.Seconds())))
		}
	} else if b.Copy != nil {
		c.Doing = "a full copy is at " + progress(b.Copy.BytesDone, b.Copy.BytesTotal)
	}
	if b.Trouble != "" {
		causes = append(causes, "last error: "+printable(b.Trouble))
	}
	if len(causes) == 0 {
		causes = append(causes, "its process is running but not making progress")
	}
	c.What += ": " + strings.Join(causes, "; ")
	return c
}

// Restore describes the restore of everything, or returns nil if none runs.
func Restore(s *pb.BackupStatus) *Condition {
	if s.GetRestoreLost() {
		return &Condition{What: "the meta shard has lost the record of a restore, so the shards that are waiting for it cannot serve requests", Todo: "discard the cluster's stores, and restore into a new cluster"}
	}
	r := s.GetRestore()
	if r == nil {
		return nil
	}
	c := &Condition{What: "the cluster is being restored from " + printable(r.Description) + ", and is unavailable until the restore completes"}
	switch p, silence := r.Progress, since(s, r.UpdatedUnixNanos); {
	case r.Phase == "refused":
		c.What, c.Doing = "a restore was rejected, because the cluster is not empty", "the shards that had started it become available again once they have a leader"
	case r.Phase != "loading":
		c.Doing = "the nodes are " + r.Phase + " it, which needs a leader in every shard"
	case silence > alarmAge:
		c.Doing = fmt.Sprintf("its process has not reported for %s, at %s", words.Elapsed(silence.Seconds()), progress(p.GetBytesDone(), p.GetBytesTotal()))
		c.Todo = ResumeAdvice(r.Command)
	default:
		c.Doing = fmt.Sprintf("%s written; if its process has exited, run %s to resume it", progress(p.GetBytesDone(), p.GetBytesTotal()), command(r.Command))
	}
	return c
}

// ResumeAdvice says what to do about a restore of everything that has stopped.
func ResumeAdvice(resume string) string {
	return "run " + command(resume) + " to resume it, or discard the cluster's stores and start a new one"
}

// PrefixRestore describes one of the restores of prefixes in a status.
func PrefixRestore(s *pb.BackupStatus, p *pb.PrefixRestore) *Condition {
	c := &Condition{What: fmt.Sprintf("the prefix %s is partly restored from %s", shard.QuoteKey(shard.UserKey(p.Target)), printable(p.Description))}
	if len(p.Target) == 0 {
		c.What = "the cluster, whose keys are being replaced, is partly restored from " + printable(p.Description)
	}
	if silence := since(s, p.UpdatedUnixNanos); silence > alarmAge {
		c.Doing = fmt.Sprintf("its process has not reported for %s, after %s", words.Elapsed(silence.Seconds()), words.Plural(p.KeysDone, "key"))
		c.Todo = "run " + command(p.Command) + " to complete it, or `kiloraft restore --cancel` to leave the keys as they are"
	} else {
		c.Doing = fmt.Sprintf("%s so far; if its process has exited, run %s to complete it", words.Plural(p.KeysDone, "key"), command(p.Command))
	}
	return c
}

// since returns the time from a moment to that of the status.
func since(s *pb.BackupStatus, unixNanos int64) time.Duration {
	return time.Duration(max(s.NowUnixNanos-unixNanos, 0))
}

func progress(done, total uint64) string {
	if total == 0 {
		return words.Size(done)
	}
	return words.Size(done) + " of about " + words.Size(max(done, total))
}

func command(text string) string {
	if text == "" {
		return "the same command"
	}
	return "`" + strings.ReplaceAll(printable(text), "`", `\x60`) + "`"
}

// printable keeps a text from another process from breaking a line, or from steering a terminal.
func printable(text string) string {
	if strings.ContainsFunc(text, unicode.IsControl) {
		return strconv.Quote(text)
	}
	return text
}
