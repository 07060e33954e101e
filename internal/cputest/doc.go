// Package cputest measures CPU time for tests and benchmarks.
package cputest
