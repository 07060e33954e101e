// Package cputest measures CPU time for tests and benchmarks, and marks the tests that take much of it.
package cputest
