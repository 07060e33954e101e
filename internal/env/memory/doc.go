// Package memory divides a node's --memory among its large consumers.
//
// The process may take twice --memory. Caches and memtables get about nine tenths of --memory under full load. The
// rest is for the program, for requests and messages under way, and for the garbage between two collections. Each kind of
// request has a bound, and one load reaches few of them: at 512 MiB the bounds add up to more than there is.
//
// The command sets Go's memory limit, which keeps the garbage within the rest (cmd/kiloraft/internal/process/memory.go).
// It is twice --memory, less the program and one memtable, and rises if more than that is in use. With cgo Pebble's
// cache and memtables come from malloc, and the limit is lower by 5/4 of their size. In a container etcd's calls get
// at most half of what Go may take beside the caches.
//
// Two consumers have a fixed bound: 24 MiB for recently written keys, and 28 MiB for the recent events for watches.
// All bounds are ceilings. The caches shrink to what the load uses (replica/cache_trim.go), and so does the garbage
// (cmd/kiloraft/internal/process/memory_headroom.go).
// docs/reference/memory.md has the table for operators.
package memory
