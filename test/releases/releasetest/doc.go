// Package releasetest gives tests the programs of today and of earlier releases, runs clusters of them, and waits for their effects.
package releasetest
