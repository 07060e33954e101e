// Package contexts has `kiloraft context`, which manages saved connections. Package savedcontext stores them, and
// package cli applies the one that --context selects.
package contexts
