package quarantine

import "bytes"

// Level says how much speaks against a replica's data. The numbers are stored, and sent in reports.
type Level uint32

const (
	Trusted Level = iota
	// Disputed data equalled the leader's, and another voter contradicts it. It is served only by a leader.
	Disputed
	// Suspect data differed from the leader's. It is not served.
	Suspect
	// Outvoted data differed from the majority's. It is not served, and its replica is replaced.
	Outvoted
)

func (l Level) String() string {
	return [...]string{"trusted", "disputed", "suspect", "outvoted"}[min(l, Outvoted)]
}

// MayLead reports whether a replica of this level may serve as the leader.
func (l Level) MayLead() bool { return l <= Disputed }

// Undecided reports whether a replica of this level waits for a majority of digests.
func (l Level) Undecided() bool { return l == Disputed || l == Suspect }

// Vote is a replica's part in one check. The zero value is that of a replica that has none, or does not answer.
type Vote struct {
	Digest  []byte
	Pending bool // the digest is about to follow
	Level   Level
}

// Judge returns a replica's new level. voters has one vote for each voter of the shard, the replica's own included.
func Judge(own Vote, voters []Vote) Level {
	if own.Digest == nil {
		return own.Level
	}
	counts := map[string]int{}
	contradicted, pending := false, false
	for _, v := range voters {
		pending = pending || v.Pending
		if v.Digest == nil {
			continue
		}
		counts[string(v.Digest)]++
		majority, same := 2*counts[string(v.Digest)] > len(voters), bytes.Equal(v.Digest, own.Digest)
		switch {
		case majority && same:
			return Trusted
		case majority:
			return Outvoted
		}
		contradicted = contradicted || (!same && v.Level != Outvoted)
	}
	if contradicted && !pending {
		return max(own.Level, Disputed)
	}
	return own.Level
}
