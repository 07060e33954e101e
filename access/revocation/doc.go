// Package revocation has the list of the certificates that a cluster has revoked. The list is part of the cluster's
// policy (package auth), so every node has a copy. The package does no I/O and reads no clock.
//
//	list, err := list.Revoke(revocation.Entry{Name: "bob", UnixNanos: now})   // list.go
//	refused := list.Covers(leaf)
//
// An entry names one certificate by its issuer and serial number, or all certificates with a common name that were
// issued up to a time. A fingerprint would not do, because the owner can alter an ECDSA signature without breaking it.
//
// # When a certificate was issued
//
// Issuers backdate NotBefore to tolerate wrong clocks, so a new certificate looks older than the revocation that
// preceded it. `kiloraft cert` therefore adds the exact time as a URI (certificate.go). Without that URI, NotBefore
// counts. This errs on the safe side, and an exemption accepts a certificate that a name covers by mistake.
//
// # Invariants
//
//   - Only Undo makes a list accept a certificate that it has covered, or Merge with a list that has undone it later.
//   - A list has at most EntriesMax entries, and never drops one by itself.
package revocation
