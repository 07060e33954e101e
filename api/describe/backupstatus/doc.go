// Package backupstatus words how old the continuous backup or a standby is, and which restores have not finished.
// The node's status, `kiloraft status` and `kiloraft doctor` say the same: they all ask it. It reads no clock.
//
// The alarm is the age of what can be restored, never that of a heartbeat, which a stuck process sends too. Until the first
// full copy is complete nothing has an age. Then the alarm is raised if the copy stands still, or the process reports trouble.
package backupstatus
