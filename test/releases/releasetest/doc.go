// Package releasetest gives tests the programs of today and of earlier releases, and waits for their effects.
package releasetest
