package router

import "sync/atomic"

// Stats counts what a router did since it was made.
type Stats struct {
	Operations         uint64 // of callers and of the router itself
	Attempts           uint64 // operations sent, each time
	Frames             uint64 // with operations
	DirectoryLookups   uint64 // of single keys
	DirectoryScans     uint64 // pages of the directory that were prefetched
	InfoRequests       uint64
	Connections        uint64 // opened
	ConnectionsLost    uint64
	ConnectionsRelayed uint64 // of those opened: through an endpoint
	Undetermined       uint64 // writes that ended with ErrUndetermined

	// Attempts after which the operation was sent again, by their errors.
	RetriesNotLeader   uint64
	RetriesWrongShard  uint64
	RetriesBusy        uint64
	RetriesDropped     uint64
	RetriesUnavailable uint64
	RetriesNoRevision  uint64 // writes for which no revision could be allocated
	RetriesFaults      uint64 // reads that a server failed to do
	RetriesLost        uint64 // reads whose stream broke
	RetriesUnanswered  uint64 // writes whose attempt may have taken effect

	WatchLoans   uint64 // times that a busy shard began to borrow from a watch's buffer
	WatchRecalls uint64 // times that a quiet borrower was subscribed again, to take its credit back
}

type counters struct {
	operations, attempts, frames                   atomic.Uint64
	directoryLookups, directoryScans, infos        atomic.Uint64
	connections, connectionsLost, undetermined     atomic.Uint64
	connectionsRelayed                             atomic.Uint64
	retriesNotLeader, retriesWrongShard            atomic.Uint64
	retriesBusy, retriesDropped                    atomic.Uint64
	retriesUnavailable, retriesFaults, retriesLost atomic.Uint64
	retriesNoRevision, retriesUnanswered           atomic.Uint64
	watchLoans, watchRecalls                       atomic.Uint64
}

// Stats returns the counters, which are read one after the other.
func (r *Router) Stats() Stats {
	s := &r.stats
	return Stats{
		Operations:         s.operations.Load(),
		Attempts:           s.attempts.Load(),
		Frames:             s.frames.Load(),
		DirectoryLookups:   s.directoryLookups.Load(),
		DirectoryScans:     s.directoryScans.Load(),
		InfoRequests:       s.infos.Load(),
		Connections:        s.connections.Load(),
		ConnectionsLost:    s.connectionsLost.Load(),
		ConnectionsRelayed: s.connectionsRelayed.Load(),
		Undetermined:       s.undetermined.Load(),
		RetriesNotLeader:   s.retriesNotLeader.Load(),
		RetriesWrongShard:  s.retriesWrongShard.Load(),
		RetriesBusy:        s.retriesBusy.Load(),
		RetriesDropped:     s.retriesDropped.Load(),
		RetriesUnavailable: s.retriesUnavailable.Load(),
		RetriesNoRevision:  s.retriesNoRevision.Load(),
		RetriesUnanswered:  s.retriesUnanswered.Load(),
		RetriesFaults:      s.retriesFaults.Load(),
		RetriesLost:        s.retriesLost.Load(),
		WatchLoans:         s.watchLoans.Load(),
		WatchRecalls:       s.watchRecalls.Load(),
	}
}
