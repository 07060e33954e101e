package doctor

import "github.com/kiloraft/kiloraft/api/describe/limitstatus"

// limitFindingsMax is the number of limits that get a finding of their own.
const limitFindingsMax = 20

// checkLimits finds prefixes and users that are near a limit, or have reached it. Only a full prefix is a problem: it stays full until
// somebody acts, while a throttled client is served as soon as it slows down.
func checkLimits(s *clusterState) (found []Finding) {
	pressing := s.now.GetLimits()
	for i, info := range pressing {
		severity := Note
		if limitstatus.Of(info) == limitstatus.Full {
			severity = Warning
		}
		if i == limitFindingsMax {
			return append(found, Finding{Severity: severity, About: "cluster", What: limitstatus.More(len(pressing) - i)})
		}
		c := limitstatus.Describe(info)
		found = append(found, Finding{Severity: severity, About: c.About, What: c.What, Doing: c.Doing, Todo: c.Todo})
	}
	return found
}
