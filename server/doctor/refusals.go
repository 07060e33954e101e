package doctor

import (
	"fmt"
	"strings"

	"github.com/kiloraft/kiloraft/internal/limits/refusals"
	"github.com/kiloraft/kiloraft/internal/words"
)

// refusalTexts describes each kind of refusal. A kind is only a note if its client is served after a pause, or if its
// cause is a finding of its own, which ends with the cause.
var refusalTexts = map[refusals.Kind]struct {
	severity  Severity
	why, todo string
}{
	refusals.AnswerTooLarge: {Warning, "the answer is too large for the node's memory",
		"raise --memory and the container's limit, or let the client read with a limit and watch with fragment"},
	refusals.RequestTooLarge: {Warning, "the request is too large",
		"let the client keep a key within 8 KiB, a value within 4 MiB and a request within 7 MiB, or divide its transaction"},
	refusals.TooManyOperations: {Warning, "a transaction has too many operations",
		"let the client divide the transaction"},
	refusals.NoMemory: {Warning, "calls or watches have used up their memory",
		"find the client that does not read or has many large calls open, spread clients over more nodes, or raise --memory"},
	refusals.UnreadAnswer: {Warning, "the client did not read a large answer while others waited",
		"find the client's address in the node's log, and check that client and its network"},
	refusals.TooManyWatches: {Warning, "a connection has too many watches",
		"let the client cancel watches, or spread them over several connections"},
	refusals.TooManyLeases: {Warning, "the cluster has too many leases", "let clients share leases, or revoke them"},
	refusals.Busy:          {Note, "the node's queues are full", "send fewer requests at a time, or add nodes"},
	refusals.Rate:          {Note, "a prefix or a user is at its rate", "see `kiloraft limit list`"},
	refusals.Quota:         {Note, "a prefix is at its quota", "delete keys, or raise the quota; see `kiloraft limit list`"},
	refusals.DiskFull:      {Note, "a disk is full", "delete keys, enlarge the disk, or add nodes"},
}

// checkRefusals finds the refusals that keep recurring on each node.
func checkRefusals(s *clusterState) (found []Finding) {
	for _, n := range s.now.GetNodeInfos() {
		for _, r := range n.GetRecurringRefusals() {
			text, known := refusalTexts[refusals.Kind(r.GetKind())]
			if !known {
				text.severity, text.why = Note, "only a newer `kiloraft doctor` knows why"
			}
			calls := words.Plural(r.GetCount(), "call")
			if method := r.GetMethod(); method != "" {
				calls += ", the last one " + method[strings.LastIndexByte(method, '.')+1:]
			}
			found = append(found, Finding{Severity: text.severity, About: nodeName(n.GetId()), SinceSeconds: r.GetSeconds(),
				What: fmt.Sprintf("keeps refusing clients, because %s: %s", text.why, calls), Todo: text.todo})
		}
	}
	return found
}
