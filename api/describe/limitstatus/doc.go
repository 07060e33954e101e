// Package limitstatus judges and words how close a prefix or a user is to its limit. The node's status and metrics, `kiloraft doctor` and
// `kiloraft limit list` say the same, because they all ask it.
//
// A limit that is reached does what it was set for. So it never makes the cluster unhealthy.
package limitstatus
