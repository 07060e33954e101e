package storage

import (
	"encoding/binary"

	"github.com/kiloraft/kiloraft/shard"
)

// The package comment lists all keys. They follow the rules of Pebble's cockroachkvs
// package: a prefix that ends in the sentinel byte 0x00, then optionally a suffix whose
// last byte is the suffix's length.
//
// Prefixes are ordered as bytes, an empty suffix is first, and suffixes are ordered
// descending. So the newest version of a key is first.
//
// Data keys are ordered as bytes.Compare orders their full keys, whatever bytes these hold.
// Where one key is a prefix of another, its sentinel meets a byte of the longer one. Either
// that byte is larger, or it is 0x00 too and the shorter prefix ends first.
//
// A View refuses other suffixes than those of revisions.
const (
	localPrefix byte = 0x01
	dataPrefix  byte = 0x02
	sentinel    byte = 0x00

	storeRecords        byte = 's'
	identityRecord      byte = 'i'
	addressRecord       byte = 'a'
	supportRecord       byte = 'u'
	activeVersionRecord byte = 'v'
	lineageRecord       byte = 'l'
	markRecord          byte = 'm'
	policyCopyRecord    byte = 'p'
	limitsCopyRecord    byte = 'q'
	foundingRecord      byte = 'f'
	closedRecord        byte = 'c'
	quarantineRecord    byte = 'd'
	lastIngestRecord    byte = 'n'

	replicaRecords byte = 'r'
	journalRecords byte = 'j'
	countRecords   byte = 'c'

	versionSuffixLen = 9
)

// recordKind is a kind of record of a replica. The log is last, so the other
// records are found without reading the entries.
type recordKind byte

const (
	stateRecord     recordKind = 0x01 // replicated state
	voteRecord      recordKind = 0x02 // term and vote
	commitRecord    recordKind = 0x03
	tombstoneRecord recordKind = 0x04
	childRecord     recordKind = 0x05 // ID of the replica that a split created
	// Of the transactions in the replicated state, one for each attempt.
	partRecords             recordKind = 0x06
	decisionRecords         recordKind = 0x07
	afterTransactionRecords recordKind = 0x08

	collectedRecord recordKind = 0x09 // summary of collected tombstones

	gcRecord    recordKind = 0x0e // where the replica may have garbage
	checkRecord recordKind = 0x0f // when its shard was last checked

	logRecords      recordKind = 0x10
	afterLogRecords recordKind = 0x11
)

func identityKey() []byte { return []byte{localPrefix, storeRecords, identityRecord, sentinel} }

func supportKey() []byte { return []byte{localPrefix, storeRecords, supportRecord, sentinel} }

func activeVersionKey() []byte {
	return []byte{localPrefix, storeRecords, activeVersionRecord, sentinel}
}

func lineageKey() []byte { return []byte{localPrefix, storeRecords, lineageRecord, sentinel} }

func policyCopyKey() []byte { return []byte{localPrefix, storeRecords, policyCopyRecord, sentinel} }

func limitsCopyKey() []byte { return []byte{localPrefix, storeRecords, limitsCopyRecord, sentinel} }

func closedRevisionKey() []byte { return []byte{localPrefix, storeRecords, closedRecord, sentinel} }

func lastIngestKey() []byte { return []byte{localPrefix, storeRecords, lastIngestRecord, sentinel} }

func foundingKey() []byte { return []byte{localPrefix, storeRecords, foundingRecord, sentinel} }

func quarantineKey() []byte { return []byte{localPrefix, storeRecords, quarantineRecord, sentinel} }

func markKey(node shard.NodeID) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{localPrefix, storeRecords, markRecord}, uint64(node)), sentinel)
}

const addressKeyLen = 3 + 8 + 1

func addressKey(node shard.NodeID) []byte {
	k := make([]byte, 0, addressKeyLen)
	k = append(k, localPrefix, storeRecords, addressRecord)
	k = binary.BigEndian.AppendUint64(k, uint64(node))
	return append(k, sentinel)
}

func addressBounds() (lower, upper []byte) {
	return []byte{localPrefix, storeRecords, addressRecord, sentinel},
		[]byte{localPrefix, storeRecords, addressRecord + 1, sentinel}
}

const (
	recordKeyLen = 2 + 8 + 1 + 1
	logKeyLen    = 2 + 8 + 1 + 8 + 1
)

// recordKey returns the key of a replica's record. With logRecords and afterLogRecords it
// returns the bounds of the log.
func recordKey(id shard.ID, kind recordKind) []byte {
	k := make([]byte, 0, recordKeyLen)
	k = append(k, localPrefix, replicaRecords)
	k = binary.BigEndian.AppendUint64(k, uint64(id))
	return append(k, byte(kind), sentinel)
}

func logKey(id shard.ID, index uint64) []byte {
	k := make([]byte, logKeyLen)
	putLogKey(k, id, index)
	return k
}

func putLogKey(k []byte, id shard.ID, index uint64) {
	k[0], k[1] = localPrefix, replicaRecords
	putUint64(k[2:], uint64(id))
	k[10] = byte(logRecords)
	putUint64(k[11:], index)
	k[19] = sentinel
}

func logIndex(key []byte) (uint64, error) {
	if len(key) != logKeyLen || key[10] != byte(logRecords) {
		return 0, malformed("key %x is not of a log", key)
	}
	return binary.BigEndian.Uint64(key[11:]), nil
}

// replicaBounds returns the bounds of the records of all replicas.
func replicaBounds() (lower, upper []byte) {
	return []byte{localPrefix, replicaRecords, sentinel}, []byte{localPrefix, replicaRecords + 1, sentinel}
}

func parseRecordKey(key []byte) (shard.ID, recordKind, error) {
	if len(key) < recordKeyLen {
		return 0, 0, malformed("key %x is not of a replica", key)
	}
	return shard.ID(binary.BigEndian.Uint64(key[2:])), recordKind(key[10]), nil
}

const journalKeyLen = 2 + 8 + 8 + 1

func journalKey(lane, number uint64) []byte {
	k := append(make([]byte, 0, journalKeyLen), localPrefix, journalRecords)
	return append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(k, lane), number), sentinel)
}

func parseJournalKey(key []byte) (lane, number uint64, err error) {
	if len(key) != journalKeyLen {
		return 0, 0, malformed("key %x is not of a journal", key)
	}
	return binary.BigEndian.Uint64(key[2:]), binary.BigEndian.Uint64(key[10:]), nil
}

// journalBounds returns the bounds of the records of all journals.
func journalBounds() (lower, upper []byte) {
	return []byte{localPrefix, journalRecords, sentinel}, []byte{localPrefix, journalRecords + 1, sentinel}
}

// dataKeyLen returns the length of an unversioned data key.
func dataKeyLen(key []byte) int { return 1 + len(key) + 1 }

// appendDataKey appends the data key of key without a suffix. That is the key of an
// unversioned record, and the lower bound of a key's versions.
func appendDataKey(b, key []byte) []byte {
	b = append(b, dataPrefix)
	b = append(b, key...)
	return append(b, sentinel)
}

func appendVersionKey(b, key []byte, rev shard.Revision) []byte {
	b = appendDataKey(b, key)
	b = binary.BigEndian.AppendUint64(b, uint64(rev))
	return append(b, versionSuffixLen)
}

// dataBounds returns the bounds of all data.
func dataBounds() (lower, upper []byte) {
	return []byte{dataPrefix, sentinel}, []byte{dataPrefix + 1, sentinel}
}

// spanBounds returns the bounds of a span's data, with all versions of its keys.
func spanBounds(span shard.Span) (lower, upper []byte) {
	return appendDataKey(nil, span.Start), appendDataKey(nil, span.End)
}

// parseDataKey splits a data key into the full key, which aliases k, and the revision. The
// revision of an unversioned key is 0.
func parseDataKey(k []byte) (key []byte, rev shard.Revision, err error) {
	if len(k) < 3 || k[0] != dataPrefix {
		return nil, 0, malformed("a key of %d bytes is not of data", len(k))
	}
	suffix := int(k[len(k)-1])
	end := len(k) - suffix - 1
	if suffix == 0 && k[1] == shard.SystemKeyspace {
		return k[1:end], 0, nil
	}
	if suffix == versionSuffixLen && end > 1 && k[end] == sentinel && k[1] == shard.UserKeyspace {
		rev = shard.Revision(binary.BigEndian.Uint64(k[end+1:]))
		if rev == 0 || rev > shard.MaxRevision {
			return nil, 0, malformed("revision %d in a key", uint64(rev))
		}
		return k[1:end], rev, nil
	}
	return nil, 0, malformed("a data key has a suffix of %d bytes", suffix)
}

// versioned reports whether the records of a full key are versioned.
func versioned(key []byte) bool { return len(key) > 0 && key[0] == shard.UserKeyspace }
