package recovery

// LeaseCopy is exported for a test that imports package server.
type LeaseCopy = leaseCopy
