// Package memory divides a node's --memory among its large consumers.
//
// The process may take twice --memory. Caches and memtables get about nine tenths of --memory, and fill them sooner or later. The
// rest is for the program, for requests and messages under way, and for the garbage between two collections. Each kind of
// request has a bound, and one load reaches few of them: at 512 MiB the bounds add up to more than there is.
//
// The command sets Go's memory limit, which keeps the garbage within the rest (cmd/kiloraft/internal/process/memory.go).
// docs/operating/deploying.md has the table for operators, with the consumers whose size is fixed.
package memory
