// Package pace decides when snapshots are sent: how many large ones at a time (LargeQueue), and at
// what rate (Pacer). The transports over TCP and in memory share it.
package pace
