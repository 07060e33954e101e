package sim

import (
	"strconv"
	"strings"
	"time"
)

// Fault is a kind of fault. To add one, add a constant, a row in faultTable, and the method of
// Nemesis that injects it.
type Fault uint8

const (
	CrashNode       Fault = iota // one node; it loses what it did not sync
	CrashAllNodes                // all nodes at once
	PartitionNodes               // a node from all others or from one, in one direction or both
	PartitionClient              // a client from a node
	DropFrames                   // between nodes
	DuplicateFrames              // between nodes
	DelayFrames                  // frames overtake one another
	CorruptSnapshot              // flips a bit of a snapshot in flight; other frames rely on the checksums of TLS
	PauseNode                    // the process stops and continues later
	BreakStreams                 // of clients
	CrashAfterSend               // a node crashes right after it has sent something
	SlowDisk                     // syncs and reads are slow
	SlowRounds                   // a node's rounds are slow, and find full mailboxes
	FailDisk                     // a write or a sync fails, and so do later ones until the node restarts
	CorruptDisk                  // flips a bit in a file of a node that is down
	LoseDisk                     // the node joins again under a new ID
	ChangeAddresses              // some nodes or all restart at new addresses
	ReplaceClient                // a client ends, and a new one replaces it
	ExtraSync                    // unrequested syncs: a crash then keeps a prefix
	EarlySync                    // a sync ends before the next commit: a crash keeps an append without its round's apply
	TransferLeader
	DriftClock       // clocks run at different rates
	JumpClock        // the clock of a client jumps forward
	RequestPlacement // requests moves and drains from placement, and changes the placement driver
	MoveReplica      // to another node
	SplitShard
	MergeShards     // by requests to leaders and to placement
	MergeWhenCold   // placement merges by itself after a second
	InterruptChange // another fault begins in the middle of a merge or a large delete
	LeaveNodeDown   // a node stays down when everything else is healed
	StutterNode     // the process stops for most of each second
	FillDisks       // the disks of all nodes or of some are nearly full, and have space again later
	UpgradeNodes    // nodes restart with newer or older binaries, and the upgrade is finalized
	RollBackDisk    // a node starts on an earlier image of its disk, and is replaced
	FreezeNode      // the machine pauses, and its clock does not count that; see Config.FaultyClocks
	BreakClock      // the clock of a node stops, leaps, or runs much too fast or too slow; likewise
	ChangeTrust     // the setting kv.trust_clocks changes; see Config.ChangingTrust
	faultKinds
)

// faultTable says how often each fault is injected.
//
// perMille is the share of seeds that enable the fault, or 0 if the Config does. needsSpareNode restricts it to
// clusters with more nodes than replicas of a shard. interval is the mean time between two calls of
// inject, which reports whether it did anything. inject is nil for faults that last for the whole
// run or have triggers of their own. SplitShard has no interval here: splits are spread over the
// run.
var faultTable = [faultKinds]struct {
	name           string
	perMille       int
	needsSpareNode bool
	interval       time.Duration
	inject         func(*Nemesis) bool
}{
	CrashNode:        {"crash", 750, false, 4 * time.Second, (*Nemesis).crashNode},
	CrashAllNodes:    {"crash-all", 250, false, 10 * time.Second, (*Nemesis).crashAllNodes},
	PartitionNodes:   {"partition", 500, false, 5 * time.Second, (*Nemesis).partitionNodes},
	PartitionClient:  {"partition-client", 500, false, 5 * time.Second, (*Nemesis).partitionClient},
	DropFrames:       {"drop", 500, false, 0, nil},
	DuplicateFrames:  {"duplicate", 500, false, 0, nil},
	DelayFrames:      {"delay", 500, false, 0, nil},
	CorruptSnapshot:  {"corrupt-snapshot", 250, false, 0, nil},
	PauseNode:        {"pause", 500, false, 6 * time.Second, (*Nemesis).pauseNode},
	BreakStreams:     {"break-streams", 500, false, 3 * time.Second, (*Nemesis).breakStreams},
	CrashAfterSend:   {"crash-after-send", 500, false, 0, nil},
	SlowDisk:         {"slow-disk", 500, false, 3 * time.Second, (*Nemesis).slowDisk},
	SlowRounds:       {"slow-rounds", 500, false, 3 * time.Second, (*Nemesis).slowRounds},
	FailDisk:         {"fail-disk", 300, false, 4 * time.Second, (*Nemesis).failDisk},
	CorruptDisk:      {"corrupt-disk", 200, false, 3 * time.Second, (*Nemesis).corruptDisk},
	LoseDisk:         {"lose-disk", 200, false, 3 * time.Second, (*Nemesis).loseDisk},
	ChangeAddresses:  {"change-addresses", 300, false, 5 * time.Second, (*Nemesis).changeAddresses},
	ReplaceClient:    {"replace-client", 500, false, 2 * time.Second, (*Nemesis).replaceClient},
	ExtraSync:        {"extra-sync", 500, false, 50 * time.Millisecond, (*Nemesis).extraSync},
	EarlySync:        {"early-sync", 500, false, 0, nil},
	TransferLeader:   {"transfer-leader", 500, false, 400 * time.Millisecond, (*Nemesis).transferLeader},
	DriftClock:       {"drift-clock", 500, false, 0, nil},
	JumpClock:        {"jump-clock", 300, false, 2 * time.Second, (*Nemesis).jumpClock},
	RequestPlacement: {"request-placement", 500, true, 700 * time.Millisecond, (*Nemesis).requestPlacement},
	MoveReplica:      {"move-replica", 750, true, 300 * time.Millisecond, (*Nemesis).moveReplica},
	SplitShard:       {"split-shard", 1000, false, 0, (*Nemesis).splitShard},
	MergeShards:      {"merge-shards", 1000, false, 150 * time.Millisecond, (*Nemesis).mergeShards},
	MergeWhenCold:    {"merge-when-cold", 250, false, 0, nil},
	InterruptChange:  {"interrupt-change", 750, false, 0, nil},
	LeaveNodeDown:    {"leave-node-down", 150, false, 0, nil},
	StutterNode:      {"stutter", 250, false, 8 * time.Second, (*Nemesis).stutterNode},
	FillDisks:        {"fill-disks", 250, false, 8 * time.Second, (*Nemesis).fillDisks},
	UpgradeNodes:     {"upgrade", 250, false, 700 * time.Millisecond, (*Nemesis).upgradeNodes},
	RollBackDisk:     {"roll-back-disk", 250, false, 2 * time.Second, (*Nemesis).rollBackDisk},
	FreezeNode:       {"freeze", 0, false, 500 * time.Millisecond, (*Nemesis).freezeNode},
	BreakClock:       {"break-clock", 0, false, 700 * time.Millisecond, (*Nemesis).breakClock},
	ChangeTrust:      {"change-trust", 0, false, time.Second, (*Nemesis).changeTrust},
}

func (k Fault) String() string { return faultTable[k].name }

// Faults is a set of faults. Each seed enables a random set: if one fault hides a bug from
// another, a seed without the first one shows it.
type Faults uint64

// FaultsOf returns a set.
func FaultsOf(kinds ...Fault) (f Faults) {
	for _, k := range kinds {
		f |= 1 << k
	}
	return f
}

// Has reports whether the set contains a fault.
func (f Faults) Has(k Fault) bool { return f>>k&1 != 0 }

// needPlacement reports whether the faults give placement work after the start: requests, merges, or dead
// nodes to replace.
func (f Faults) needPlacement() bool {
	return f.Has(RequestPlacement) || f.Has(MergeWhenCold) || f.Has(LoseDisk) || f.Has(RollBackDisk) || f.Has(CorruptDisk) || f.Has(LeaveNodeDown)
}

func (f Faults) haveFaultyClocks() bool { return f.Has(FreezeNode) || f.Has(BreakClock) }

func (f Faults) String() string {
	var s []string
	for k := range faultKinds {
		if f.Has(k) {
			s = append(s, k.String())
		}
	}
	return strings.Join(s, ",")
}

// randomFaults enables each fault with its own probability. One seed in eight has only splits and merges,
// which shows what the other faults cost.
func randomFaults(l *Loop, spareNode bool) (f Faults) {
	if l.rand.IntN(8) == 0 {
		return FaultsOf(SplitShard, MergeShards)
	}
	for k := range faultKinds {
		if row := &faultTable[k]; row.perMille > 0 && l.chance(row.perMille) && (spareNode || !row.needsSpareNode) {
			f |= FaultsOf(k)
		}
	}
	return f
}

// FaultCounts counts injected faults by kind.
type FaultCounts [faultKinds]int

// Total returns the sum over all kinds.
func (s *FaultCounts) Total() (n int) {
	for _, c := range s {
		n += c
	}
	return n
}

// String lists the kinds with a count above 0.
func (s *FaultCounts) String() string {
	var b []string
	for k, n := range s {
		if n > 0 {
			b = append(b, Fault(k).String()+" "+strconv.Itoa(n))
		}
	}
	return strings.Join(b, ", ")
}
