// Package dnstest replaces the name server of a test binary with one in memory.
package dnstest
