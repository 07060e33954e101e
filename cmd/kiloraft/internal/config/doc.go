// Package config has the commands `config export` and `config apply`. Package clusterconfig has the file and the order
// of the changes; this one reads the cluster's state, and sends the requests.
package config
