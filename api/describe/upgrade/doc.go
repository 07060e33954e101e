// Package upgrade derives from the reports of the nodes how far an upgrade has come, and what the operator can do
// next. No node answers that, because the node that is asked may run the older binary.
package upgrade
