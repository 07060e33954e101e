package backupstatus

import (
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
)

// StandbySummary says in one line what a cluster does instead of serving.
func StandbySummary(s *pb.StandbyStatus) string {
	text := s.State
	if s.Source != "" {
		text += ", source " + printable(s.Source)
	}
	if s.Position != 0 {
		text += fmt.Sprintf(", position %d", s.Position)
	}
	if s.LagSeconds != nil {
		text += ", lag " + words.Elapsed(*s.LagSeconds)
	}
	if s.State == "empty" {
		text += "; `kiloraft standby run` fills it"
	}
	return text
}

// StandbyAlarm describes a promotion that has not ended, or a standby that is behind. Otherwise it returns nil.
func StandbyAlarm(s *pb.StandbyStatus) *Condition {
	switch s.GetState() {
	case "fenced", "draining", "drained":
		return &Condition{What: "a promotion has stopped writes: the cluster is " + s.State,
			Todo: "if `kiloraft standby promote` has ended, run it again against the standby, or with --cancel"}
	case "promoting":
		return &Condition{What: "the cluster is being promoted", Doing: "it serves once every shard has a leader"}
	}
	if s.GetLagSeconds() <= alarmAge.Seconds() {
		return nil
	}
	return &Condition{What: "the standby is " + words.Elapsed(s.GetLagSeconds()) + " behind " + printable(s.Source),
		Todo: "see the log of `kiloraft standby run`, or start it"}
}
