// Package entrycompression compresses the data of Raft log entries. The leader compresses an entry once, and it stays
// compressed on the network, in the WAL, in the memtable and in the entry cache of every replica.
//
// Compressed data has this form. It differs from other data by the first byte, which is the format of an entry.
//
//	byte     Format
//	4 bytes  the CRC-32C of the block, in big endian
//	block    an S2 block, which begins with its decoded length as a varint
//
// A few bytes can expand to DecodedBytesMax. So whatever bounds the memory or the work that entries cause must count
// DecodedLen.
package entrycompression
