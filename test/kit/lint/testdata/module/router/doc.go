// Package router imports what only an adapter may.
package router
