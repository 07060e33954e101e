// Package await lets a goroutine wait for a step of the node, which reports by a callback.
package await
