package backupstatus

import (
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
)

// StandbyRecord is a standby, or a cluster that hands over to one, as JSON.
type StandbyRecord struct {
	State      string   `json:"state"`
	Source     string   `json:"source"`
	Position   uint64   `json:"position"`
	LagSeconds *float64 `json:"lag_seconds"`       // null if it is unknown
	Stopped    string   `json:"stopped,omitempty"` // why it refuses its source
}

// NewStandbyRecord returns nil for nil.
func NewStandbyRecord(s *pb.StandbyStatus) *StandbyRecord {
	if s == nil {
		return nil
	}
	return &StandbyRecord{State: s.State, Source: s.Source, Position: s.Position, LagSeconds: s.LagSeconds,
		Stopped: s.Stopped}
}

// StandbySummary says in one line what a cluster does instead of serving.
func StandbySummary(s *pb.StandbyStatus) string {
	text := s.State
	if s.Stopped != "" {
		text = "stopped"
	}
	if s.Source != "" {
		text += ", source " + printable(s.Source)
	}
	if s.Position != 0 && s.State != "serving" {
		text += fmt.Sprintf(", position %d", s.Position)
	}
	switch {
	case s.LagSeconds == nil:
	case *s.LagSeconds < 1:
		text += fmt.Sprintf(", lag %.0fms", *s.LagSeconds*1000)
	default:
		text += ", lag " + words.Elapsed(*s.LagSeconds)
	}
	if s.State == "empty" {
		text += "; run `kiloraft standby run` to start replicating"
	}
	return text
}

// StandbyAlarm describes a promotion that has not ended, or a standby that has stopped or is behind. Otherwise it
// returns nil.
func StandbyAlarm(s *pb.StandbyStatus) *Condition {
	switch s.GetState() {
	case "fenced", "draining", "drained":
		return &Condition{What: "a promotion has stopped writes: the cluster is " + s.State,
			Todo: "if `kiloraft standby promote …` has exited, run it again against the standby; " +
				"pass --cancel to abort the promotion"}
	case "promoting":
		return &Condition{What: "the cluster is being promoted",
			Doing: "it will serve requests once every shard has a leader"}
	}
	if s.GetStopped() != "" {
		return &Condition{What: "the standby has stopped: " + printable(s.Stopped)}
	}
	if s.GetLagSeconds() <= alarmAge.Seconds() {
		return nil
	}
	return &Condition{What: "the standby is " + words.Elapsed(s.GetLagSeconds()) + " behind " + printable(s.Source),
		Todo: "check the log of `kiloraft standby run …`, or start it if it is not running"}
}
