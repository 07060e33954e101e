// Package listing lists one level of keys, like the entries of a folder. The client and the console use it, each with
// its own way to read keys, and package usage groups keys by the same rule.
//
// A list reads a few keys, reports their children, and continues after the last child's last possible key. Each read
// asks for a bounded number of keys for each child that the one before has found. So the cost grows with the children,
// and not with the keys below them.
package listing
