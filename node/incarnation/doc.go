// Package incarnation says what a store's incarnation counts: each start adds one, and each recovery adds Jump.
package incarnation
