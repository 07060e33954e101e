// Package require checks that a constructor has got all its dependencies. A missing one then shows at once, and not at
// its first use, which may be in a rare failure.
package require
