package placement

import "github.com/kiloraft/kiloraft/shard"

// forecastStepsMax bounds the steps forecast for one shard. Replicas are replaced one after the
// other, in four steps each.
const forecastStepsMax = 64

// Forecast simulates all steps that the shards need, one shard after the other, as if every
// learner caught up at once and every step succeeded. It changes the shards and p's counts.
// Explain then returns what a shard still waits for. A forecast is what would be done now. It is
// not a promise, because other shards change meanwhile.
func (p *Plan) Forecast(shards []*Shard) {
	for _, s := range shards {
		for range forecastStepsMax {
			s.catchUp()
			st, ok := p.Next(s)
			if !ok {
				break
			}
			p.Begin(&st)
			applied := s.apply(&st)
			p.Finish(&st, applied)
			if !applied {
				break
			}
		}
	}
}

// ForecastPin is Forecast for the moves and the transfer that a shard's pin calls for.
func (p *Plan) ForecastPin(s *Shard) {
	if p.paused || p.pinOf(s) == nil || !p.eligible(s) {
		return
	}
	for range s.Descriptor.Replicas {
		source, target := p.bestMove(s, pullWeight/2)
		if target == nil || !p.isMovable(s) {
			break
		}
		s.Relocation = &Relocation{Source: source.id, Target: target.id}
		p.countRelocation(s)
		p.Forecast([]*Shard{s})
		if state, _ := p.CheckRelocation(s); state != RelocationDone {
			return
		}
		s.Relocation = nil
	}
	if st, ok := p.leaderToPin(s); ok {
		s.apply(&st)
	}
}

// catchUp gives every learner that its leader hears from the leader's whole log, and every
// member that was added by the forecast.
func (s *Shard) catchUp() {
	for _, r := range s.Descriptor.Replicas {
		if p := s.progress(r.ID); p == nil {
			s.Progress = append(s.Progress, Progress{Replica: r.ID, Match: max(s.Commit, 1), Active: true})
		} else if p.Active && r.Role == shard.Learner {
			p.Match, p.Snapshot = max(s.Commit, 1), false
		}
	}
}

// apply changes the shard as a step does, and reports whether the step was valid.
func (s *Shard) apply(st *Step) bool {
	if st.Kind == TransferLeader {
		s.Leader = st.Node
		return true
	}
	if st.Kind == Split {
		return false // the sizes of its parts are not known
	}
	m := st.Membership()
	d, err := m.Apply(&s.Descriptor)
	if err != nil {
		return false
	}
	s.Descriptor = d
	return true
}
