// Package waittest lets a test wait for a state that real time brings about. It imports nothing of Kiloraft, so every test may use it.
package waittest
