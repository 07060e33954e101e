// Package keyhistory lists the retained versions of a key, newest first. The client and the console use it, each with
// its own way to read and to watch. So a history needs the permission to read the key, and no other.
//
// A read at the revision before a put finds the put before it, unless a delete lies between. Deletes come from a watch
// of the past that leaves the puts out. So only the values of the listed versions are sent, and one more.
//
// That takes a request for each version, which suits the console's short pages. The client uses ReplayPage, whose watch
// has the puts, too.
package keyhistory
