// Package savedcontext stores the connections that `kiloraft context save` has named.
//
// Each context is a JSON file of its own, so commands that run at the same time need no lock. A file has the paths of
// secrets, and never a secret.
package savedcontext
