// Package client may import the real environment.
package client
