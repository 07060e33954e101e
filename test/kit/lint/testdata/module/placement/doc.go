// Package placement is on the floor of client.
package placement
