package doctor

import (
	"fmt"
	"strings"

	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/internal/words"
)

// refusalTexts describes each kind of refusal. A kind is only a note if its client is served after a pause, or if its
// cause is a finding of its own, which ends with the cause.
var refusalTexts = map[refusals.Kind]struct {
	severity  Severity
	why, todo string
}{
	refusals.AnswerTooLarge: {Warning, "the response is too large for the node's memory",
		"give the machine or container more memory, " +
			"or have the client paginate its reads and set fragment on its watches"},
	refusals.RequestTooLarge: {Warning, "the request is too large",
		"keep keys within 8 KiB, values within 4 MiB and requests within 7 MiB, or split the transaction"},
	refusals.TooManyOperations: {Warning, "a transaction has too many operations",
		"split the transaction into smaller ones"},
	refusals.NoMemory: {Warning, "calls or watches have used up their memory",
		"find the client that is not reading its responses or has many large calls open, " +
			"spread clients over more nodes, or raise --memory"},
	refusals.UnreadAnswer: {Warning, "the client did not read a large response while others were waiting",
		"find the client's address in the node's log, and check that client and its network"},
	refusals.TooManyWatches: {Warning, "watches have used up their memory",
		"cancel unused watches, spread clients over more nodes, or raise --memory"},
	refusals.TooManyLeases: {Warning, "the cluster has too many leases",
		"share leases between keys, or revoke unused ones"},
	refusals.Busy: {Note, "the node's queues are full", "send fewer requests at a time, or add nodes"},
	refusals.Rate: {Note, "a prefix or a user has reached its rate limit", "see `kiloraft limit list`"},
	refusals.Quota: {Note, "a prefix has reached its quota",
		"delete keys, or raise the quota; see `kiloraft limit list`"},
	refusals.DiskFull: {Note, "a disk is full", "delete keys, enlarge the disk, or add nodes"},
}

// checkRefusals finds the refusals that keep recurring on each node.
func checkRefusals(s *clusterState) (found []Finding) {
	for _, n := range s.now.GetNodeInfos() {
		for _, r := range n.GetRecurringRefusals() {
			text, known := refusalTexts[refusals.Kind(r.GetKind())]
			if !known {
				text.severity, text.why = Note, "of a reason that only a newer `kiloraft doctor` can show"
			}
			calls := words.Plural(r.GetCount(), "call")
			if method := r.GetMethod(); method != "" {
				calls += ", most recently " + method[strings.LastIndexByte(method, '.')+1:]
			}
			found = append(found, Finding{Severity: text.severity, About: nodeName(n.GetId()), SinceSeconds: r.GetSeconds(),
				What: fmt.Sprintf("keeps rejecting requests, because %s: %s", text.why, calls), Todo: text.todo})
		}
	}
	return found
}
