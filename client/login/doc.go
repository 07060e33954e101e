// Package login makes the gRPC calls of a client as a user with a password.
//
//	user := login.New("app", password)
//	conn, err := grpc.NewClient(address, append(options, user.DialOptions()...)...)
//
// All connections with these options share one token, which every node of the cluster accepts. The first call gets it by etcd's
// Auth.Authenticate, on its own connection. So a login takes the path that the call takes, through a relay or a load balancer too.
//
// A node refuses a token before it reads the request. A unary call then logs in again, and is repeated once. A stream ends with an
// error that is worth a retry, and the next stream logs in.
//
// While authentication is off, calls carry a placeholder, which nodes ignore. Once it is on they refuse the placeholder like an
// expired token. Without one, a client with a certificate would silently become the user of its common name.
package login
