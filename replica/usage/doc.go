// Package usage computes the keys and bytes of a prefix, and of the largest prefixes below it. It is pure: replicas read the data
// (replica/read_usage.go), and the node that was asked sends them requests (admin/usage.go). All keys here
// are full keys.
//
// # The exact answer
//
// A walk adds each key to a [Tree], in order. A shard returns the tree of one page, and the caller appends that to its own:
//
//	t := usage.NewTree(query)
//	t.Add(key, bytes)   // or
//	t.Append(page)
//	root := t.Result()
//
// A prefix may have millions of children, so a tree keeps only the largest. It may drop a child once it has seen all of its keys.
// Keys come in order, so only the first and the last child may have keys in other pages. These stay until Result. So each child that
// is listed has exact figures, wherever pages end.
//
// # The estimate
//
// A replica knows the keys of each segment of its span exactly, and their bytes from a sample (package keycount). It reports each
// segment as a [Piece] without reading it. Most pieces lie within one child. An [Estimate] chooses the few that are worth a walk:
//
//	e := usage.NewEstimate(query)
//	e.Add(piece)                        // each, in order
//	for _, p := range e.NextWalks() {   // until there are none, or time is up
//		p.Walked = …
//	}
//	root, exact := e.Result()
//
// It chooses in this order:
//
//  1. A small prefix is walked entirely.
//  2. The largest pieces that reach over several children may hide a child with few, large values.
//  3. The two pieces at the ends of a listed child hold some of its keys.
//  4. The pieces within a listed child are walked until its standard error is 2 %.
//
// Invariant: the keys of the root are exact, and at each node the children and the direct keys are no more than the total.
package usage
