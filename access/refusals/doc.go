// Package refusals remembers which limits have refused a node's clients lately, so that `kiloraft doctor` can name a
// refusal that keeps recurring. A client that repeats a refused call for ever is otherwise seen only in its own log.
//
//	log := refusals.NewLog(env.Now)             // one for the node
//	log.Add(refusals.KindOf(err), method)       // where a client gets an error
//	for _, r := range log.Recurring() { ... }   // for the node's report
//
// A log has a fixed size, and costs a call that succeeds nothing.
package refusals
