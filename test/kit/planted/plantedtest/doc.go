// Package plantedtest shows that tests fail with planted bugs.
package plantedtest
