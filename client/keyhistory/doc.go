// Package keyhistory lists the retained versions of a key, newest first, in a cluster below version 16. Later ones serve
// a whole page at once (shard.KindHistory). A history needs the permission to read the key, and no other.
//
// A read at the revision before a put finds the put before it, unless a delete lies between. Deletes come from a watch
// of the past that leaves the puts out. So only the values of the listed versions are sent, and one more.
package keyhistory
