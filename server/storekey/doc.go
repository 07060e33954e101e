// Package storekey connects the encryption of a store to its operator. It reads --store-key-file, and finds the data
// beside an encrypted store that its key does not protect. Package storage/encryption does the encrypting.
package storekey
