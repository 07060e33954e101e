//go:build !planted

package planted

// On tells whether a bug is switched on: never, in this build.
func On(Bug) bool { return false }

// FirstList returns list, in this build.
func FirstList[T any](_ Bug, _ any, list []T) []T { return list }
