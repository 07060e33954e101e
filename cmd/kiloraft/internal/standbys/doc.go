// Package standbys has the commands of `kiloraft standby`. They are a shell over package standby.
package standbys
