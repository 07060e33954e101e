// Package bench is the import path that the benchmark had in release f564b88.
//
// Deprecated: run `kiloraft bench -o json`.
package bench
