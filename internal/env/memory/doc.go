// Package memory divides a node's --memory among its large consumers.
//
// The process may take twice --memory. Caches and memtables get about nine tenths of --memory, and fill them sooner or later. The
// rest is for the program, for requests and messages under way, and for the garbage between two collections. Each kind of
// request has a bound, and one load reaches few of them: at 512 MiB the bounds add up to more than there is.
//
// The command sets Go's memory limit, which keeps the garbage within the rest (cmd/kiloraft/internal/process/memory.go).
// It is twice --memory, less the program and one memtable, and rises if more than that is in use. With cgo Pebble's
// cache and memtables come from malloc, and the limit is lower by 5/4 of their size. In a container etcd's calls get
// at most half of what Go may take beside the caches.
//
// Two consumers have a fixed size: recently written keys take 24 MiB, and the recent events for watches 28 MiB.
// docs/operating/deploying.md has the table for operators.
package memory
