// Package plain breaks no rule.
package plain
