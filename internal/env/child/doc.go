// Package child helps programs that start the nodes of a cluster as their children.
package child
