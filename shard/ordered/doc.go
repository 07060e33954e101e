// Package ordered has a map and a set of spans that keep their keys in order. They hold what the operations of one
// transaction have written so far, so that each later operation finds its keys without a look at all others.
//
// The zero values are empty. Neither type copies keys, or is safe for concurrent use.
package ordered
