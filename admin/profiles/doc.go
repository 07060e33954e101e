// Package profiles serves Go's profiles with the paths and parameters of net/http/pprof.
//
// An import of that package would add its routes to http.DefaultServeMux, and so publish the memory of every program
// that embeds a store.
package profiles
