// Package ask puts one question to many nodes at the same time. All is for steps, and Wait for goroutines.
//
// An address may belong to another node or another cluster by now. So an answer that names its sender counts only if
// that is the node that was asked.
package ask
