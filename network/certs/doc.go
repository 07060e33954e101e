// Package certs makes certificates (`kiloraft cert`) and connects Kiloraft's processes by
// mutual TLS 1.3 with them.
//
//	source, err := certs.OpenNode(dir, host, log)     // a server
//	listener := source.ListenGRPC(port, log)
//	server := grpc.NewServer(grpc.Creds(source.ServerCredentials()))
//	caller, ok := certs.CallerFromContext(ctx)        // in a handler: caller.Identity.Role
//
//	source, err := certs.OpenClient(dir, name, log)   // a client
//	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(source.ClientCredentials()))
//
// # Files
//
// A folder of certificates has mode 0700. All files are PEM:
//
//	ca.crt                            one or more trusted authorities
//	ca.key                            the key of the authority, which only `kiloraft cert` reads
//	node.crt, node.key                of a node
//	client.NAME.crt, client.NAME.key  of a client; there may be several
//
// Keys are made with ECDSA on P-256, in files of mode 0600. Existing files are overwritten only on request.
//
// Of other tools, all that tls.X509KeyPair reads is read (pem.go): RSA, ECDSA and Ed25519 keys as PKCS #8,
// PKCS #1 or SEC 1, and intermediate authorities in the file of the certificate. That file may have the key, too;
// NAME.key can be left out then. A file with a key is refused if others may read it, except for the group of a
// file that belongs to root: Kubernetes mounts secrets so.
//
// # Roles
//
// The role decides what the owner of a certificate may do. It is a URI among the subject's
// alternative names:
//
//	urn:kiloraft:role:node     a node: may call nodes as one of them, and do what clients may
//	urn:kiloraft:role:client   a client: may read and write keys, and look at the cluster
//	urn:kiloraft:role:admin    a client that may also change the cluster
//
// A certificate has exactly one role. With none, two or an unknown one it has no role, and its
// owner may do nothing. The role is not the organizational unit, because companies use that for
// their own purposes: a certificate that an authority made for something else must have no role
// here. Certificates of other tools work if they have the URI, and the usages clientAuth and, for
// nodes, serverAuth.
//
// A node's certificate names the hosts at which the node is reached, as DNS names or IP addresses.
// A client checks that it names the host that was dialled, and that the role is node. It does not
// name a node ID, because nodes get their IDs from the cluster later. So the owner of a node's
// certificate can act as any node. The common name of a client names its user.
//
// # Handshakes
//
// Accept of a Listener returns connections whose handshake is complete. On the HTTP port a caller
// may leave its certificate out, and the handler has to check that. A handshake has
// HandshakeTimeout. If more than handshakesMax are under way the oldest is closed, so that idle
// connections do not keep others out. Sessions are not resumed: each connection begins with
// certificates that are valid then.
//
// A node's ports replace handshakesMax with a limit that follows their memory (HandshakeLimiter). A burst of TLS
// handshakes waits for the CPU in a queue, so that the node's other work continues, and gets a longer timeout
// (handshake_queue.go).
//
// A port for gRPC also returns connections that are for net/http. SpeaksHTTP tells them apart (sniff.go).
//
// # Reloading
//
// A Source checks its files when a handshake begins and while it has connections, at most every checkEvery,
// and reloads them if they have changed.
// If the new files are not valid, that is logged, and the old certificates stay
// in use. To replace the authority, append the new certificate to every ca.crt, then replace the
// certificates, then remove the old authority. Inventory shows how far that has got.
//
// A node also gives each Source the cluster's list of revoked certificates, which ends their connections at once
// (revoked.go).
//
// Both sides close a connection when a reload removes the authority of the other side's certificate, or revokes it
// (recheck.go). A port first asks the caller to leave, so that one with a renewed certificate loses no request. An
// expiry closes no connection, so a Source lists the certificates of its callers that expire soon (connected.go).
//
// # Foreign certificates
//
// A ForeignPort is for etcd's clients. Its files have any names and modes, its certificates any authority, and it also speaks TLS 1.2
// with ECDHE and an AEAD. It reloads like a Source, and may have a revocation list. Its callers never get an Info, and so no role:
// otherwise a foreign authority could create nodes. ForeignClientConfig is the client's side, for a connection to etcd.
//
// # etcd's members
//
// OpenPeer returns a Source for `kiloraft etcd`. It trusts etcd's peer certificates (peers.go) or a secret that the
// members share (secret.go). Roles in certificates count for nothing there: every member is a node. A caller
// whose certificate may also be a client's has an Info.Doubt (peer_caller.go).
//
// # Refusals
//
// Both sides get the reason as text: the server logs it with the address, and the client gets a
// shard.DeniedError. Plaintext on a TLS port and TLS on a plaintext port are recognized.
// Kiloraft's clients and nodes connect in plaintext to loopback addresses only.
package certs
