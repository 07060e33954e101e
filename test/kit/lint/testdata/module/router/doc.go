// Package router imports a lower floor that is not for it.
package router
