// Package sharedlease names the leases that puts with a time to live share; client/ttl.go says why.
//
// A client asks for such a lease by a grant with an Operation that all clients compute alike. The lessor gives each
// user a lease of its own for that operation, with an ID that the client can recognize. A lessor of an earlier release
// does not keep admins and users apart. It answers with another ID, and the client then grants a lease for itself.
package sharedlease
