// Package cputest measures CPU time for tests and benchmarks, and marks the tests that take much of it or need a tool.
package cputest
