// Package test holds the tests that are programs of their own, such as the simulation, and in kit the helpers that
// tests share. README.md says what each one shows.
package test
