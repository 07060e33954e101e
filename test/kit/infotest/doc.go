// Package infotest runs stand-ins for nodes, which only say who they are and which nodes they know.
package infotest
