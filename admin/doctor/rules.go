package doctor

import (
	"cmp"
	"fmt"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
)

// rules are all that an examination checks. Findings of the same severity are in this order.
var rules = []rule{
	checkReplicasDiffer,
	checkReplicasStopped,
	checkOverlaps,
	checkLeaders,
	checkRevisions,
	checkOldParts,
	checkSweeps,
	checkMerges,
	checkRestores,
	checkLostLocalities,
	eachNode(checkNodesAnswer),
	checkLinks,
	checkVoters,
	eachLiveNode(checkCopiedStores),
	checkNodesJoining,
	wholeCluster(checkMinorityView),
	eachLiveNode(checkSlowNodes),
	eachLiveNode(checkDiskStall),
	eachLiveNode(checkDiskSpace),
	eachLiveNode(checkSnapshotSpace),
	wholeCluster(checkShortRetention),
	checkBackup,
	checkStandby,
	checkLimits,
	wholeCluster(checkOverload),
	checkRefusals,
	eachLiveNode(checkSetAside),
	wholeCluster(checkPlainStores),
	eachLiveNode(checkUnprotectedFiles),
	checkPlainBackup,
	checkCertificates,
	checkClientCertificates,
	eachLiveNode(checkSharedAuthority),
	eachLiveNode(checkLoneFounder),
	eachLiveNode(checkDiskLatency),
	eachLiveNode(checkCompaction),
	eachCaller(checkSlowCalls),
	eachCaller(checkUnreadWatches),
	eachLiveNode(checkRoundTrips),
	checkJointConfigurations,
	checkOperations,
	checkPlacementWorks,
	checkPins,
	checkMetaShardAnswers,
	checkSettings,
	eachLiveNode(checkSnapshotQueue),
	eachLiveNode(checkRestarts),
	wholeCluster(checkVersions),
	checkUpgrade,
	eachNode(checkNodesLeaving),
	checkEvenVoters,
	checkRefusedSplits,
	checkBusyShards,
	eachLiveNode(checkOldVersions),
	checkBalance,
	wholeCluster(checkHome),
	checkSpread,
	wholeCluster(checkReplicasOfAWideCluster),
	wholeCluster(checkNodeCount),
	wholeCluster(checkLogLevel),
	wholeCluster(checkEncryption),
}

// rule returns the findings of one kind.
type rule func(*clusterState) []Finding

// Finding is a problem of the cluster, or a hint.
type Finding struct {
	Severity     Severity
	About        string // "node 3", "shard 7", "operation 4", "backup", "restore", "standby", "cluster", or the target of a limit or pin
	What         string
	SinceSeconds uint64 // 0: unknown
	Doing        string // what happens automatically
	Todo         string // what the operator can do

	event bool // it happened SinceSeconds ago; false: it has lasted for SinceSeconds
}

// Severity is how bad a finding is.
type Severity string

const (
	Critical Severity = "critical" // data is not served or differs, or will soon
	Warning  Severity = "warning"  // becomes critical with time, or with one more failure
	Note     Severity = "note"     // a hint; nothing is wrong
)

// Summary says what was found, where and when: "node 3: unreachable at n3:7400 (for 2m 10s)".
func (f *Finding) Summary() string {
	switch {
	case f.SinceSeconds == 0:
		return f.About + ": " + f.What
	case f.event:
		return fmt.Sprintf("%s: %s (%s ago)", f.About, f.What, words.Elapsed(float64(f.SinceSeconds)))
	}
	return fmt.Sprintf("%s: %s (for %s)", f.About, f.What, words.Elapsed(float64(f.SinceSeconds)))
}

// IsEvent reports whether SinceSeconds is the time since it happened. Otherwise it has lasted that long.
func (f *Finding) IsEvent() bool { return f.event }

// CountProblems counts the findings that are not notes.
func CountProblems(found []Finding) (n uint64) {
	for _, f := range found {
		if f.Severity != Note {
			n++
		}
	}
	return n
}

// runChecks returns all findings, the most severe first.
func runChecks(s *clusterState) (found []Finding) {
	for _, check := range rules {
		found = append(found, check(s)...)
	}
	severities := []Severity{Critical, Warning, Note}
	slices.SortStableFunc(found, func(a, b Finding) int {
		return cmp.Compare(slices.Index(severities, a.Severity), slices.Index(severities, b.Severity))
	})
	return found
}

// The following functions make a rule of a check that judges one thing, and returns nil if it has nothing to report.

func wholeCluster(check func(*clusterState) *Finding) rule {
	return func(s *clusterState) []Finding { return appendAbout(nil, "cluster", check(s)) }
}

func eachNode(check func(*clusterState, *pb.NodeInfo) *Finding) rule {
	return func(s *clusterState) (found []Finding) {
		for _, n := range s.now.GetNodeInfos() {
			found = appendAbout(found, nodeName(n.GetId()), check(s, n))
		}
		return found
	}
}

func eachLiveNode(check func(*clusterState, *pb.NodeInfo) *Finding) rule {
	return eachNode(func(s *clusterState, n *pb.NodeInfo) *Finding {
		if !n.GetLive() {
			return nil
		}
		return check(s, n)
	})
}

func appendAbout(found []Finding, about string, f *Finding) []Finding {
	if f == nil {
		return found
	}
	f.About = about
	return append(found, *f)
}

func nodeName(id uint64) string  { return fmt.Sprintf("node %d", id) }
func shardName(id uint64) string { return fmt.Sprintf("shard %d", id) }
